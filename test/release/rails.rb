# frozen_string_literal: true

# For the stores from 1.5 on: rails.rb CONTRIB REDIS-SOCKET NAMESPACE.  Prints a value, and what is then cached.
contrib, socket, namespace = ARGV
require 'active_record'
require 'active_support/all'
require "#{contrib}/rails/mlcache_store"

ActiveRecord::Base.establish_connection(adapter: 'postgresql', database: 'postgres')
cache = MlcacheStore.new(url: "unix://#{socket}", timeout: Integer(ENV.fetch('MLC_PATIENCE')),
                         mlcache_namespace: namespace, keys: [/\Aproduct:rails:(\d+)\z/])
value = cache.fetch('product:rails:1') { ActiveRecord::Base.connection.select_value('SELECT n FROM article') }
puts "#{value} #{cache.read('product:rails:1')}"
