# frozen_string_literal: true

# rails_store.rb NAME...: puts the store of contrib/ through its cases, and prints a line for each.
require 'active_record'
require 'active_support/all'
require_relative '../../contrib/rails/mlcache_store'

ActiveRecord::Base.legacy_connection_handling = false if ActiveRecord::VERSION::MAJOR < 7
databases = {
  writing: { adapter: 'postgresql', database: 'postgres' },
  reading: { adapter: 'postgresql', database: 'postgres', port: ENV.fetch('REPLICA_PORT') }
}
ActiveRecord::Base.connects_to(database: databases)
class Page < ActiveRecord::Base
  self.table_name = 'page'
end
cache = MlcacheStore.new(url: ENV.fetch('REDIS_URL'), namespace: 'shop', mlcache_namespace: 'shop',
                         keys: [%r{\Ashop:(?:exact|mail)/(.*)\z}m])
writer = PG.connect
change = lambda do |body|
  writer.exec_params('UPDATE page SET body = $1', [body])
  writer.exec('SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)')
end

ARGV.each do |name|
  key = "exact/#{name}"
  change.call('old')
  ActiveRecord::Base.connected_to(role: :reading) do
    slow = cache.fetch(key) { Page.find(name).tap { change.call('new') } }
    puts "race: #{slow.body} #{cache.fetch(key, expires_in: 1.hour) { Page.find(name) }.body}"
  end
  puts "hit: #{cache.fetch(key) { raise 'loaded' }.body} #{cache.read_multi(key)[key].body}"
end

key = "exact/#{ARGV.last}"
puts "write: #{cache.write(key, 'written')} #{cache.exist?(key)}"
puts "transaction: #{Page.transaction { cache.fetch(key) { 'own' } }} #{cache.exist?(key)}"
suppress(ZeroDivisionError) { cache.fetch(key) { 1 / 0 } }
puts "after an error: #{cache.fetch_multi(key) { 'loaded' }[key]} #{cache.exist?(key)}"
puts "delete: #{cache.delete(key).in?([1, true])} #{cache.exist?(key)}"
writer.exec_params('SELECT mlcache.get($1)', ["shop:#{key}"])
puts "after SQL: #{cache.fetch(key) { 'loaded' }} #{cache.exist?(key)}"
puts "citext: #{cache.fetch('mail/Ann') { 'loaded' }} #{cache.exist?('mail/Ann')}"
cache.write('other', 'written')
puts "other: #{cache.fetch('other') { 'loaded' }}"
