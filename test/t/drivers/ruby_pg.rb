# ruby_pg.rb MODE STATEMENT...: for test/t/323_results_drivers.pl.
require 'pg'

mode, *statements = ARGV
format = mode.include?('binary') ? 1 : 0
connection = PG.connect
statements.uniq.each { |sql| connection.prepare(sql.hash.to_s, sql) }
statements.product([1, 2, 0] * 4) do |sql, parameter|
  result = if mode.include?('prepared')
             connection.exec_prepared(sql.hash.to_s, [parameter], format)
           else
             connection.exec_params(sql, [parameter], format)
           end
  p result.cmd_status, result.fields, result.values
end
