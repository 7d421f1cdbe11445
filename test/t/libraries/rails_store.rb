# frozen_string_literal: true

# rails_store.rb NAME...: puts the store of contrib/ through its cases, and prints a line for each.
require 'active_record'
require 'active_support/all'
require_relative '../../../contrib/rails/mlcache_store'

ActiveRecord::Base.legacy_connection_handling = false if ActiveRecord::VERSION::MAJOR < 7
databases = {
  writing: { adapter: 'postgresql', database: 'postgres' },
  reading: { adapter: 'postgresql', database: 'postgres', port: ENV.fetch('REPLICA_PORT') }
}
class ApplicationRecord < ActiveRecord::Base
  self.abstract_class = true
end
ApplicationRecord.connects_to(database: databases)

class Page < ApplicationRecord
  self.table_name = 'page'
end
options = { url: ENV.fetch('REDIS_URL'), namespace: 'shop', keys: [%r{\Ashop:(?:exact|mail)/(.*)\z}m] }
cache = MlcacheStore.new(mlcache_namespace: 'shop', **options)
writer = PG.connect
change = lambda do |body|
  writer.exec_params('UPDATE page SET body = $1', [body])
  writer.exec('SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)')
end

ARGV.each do |name|
  key = "exact/#{name}"
  change.call('old')
  (name == ARGV.first ? ActiveRecord::Base : ApplicationRecord).connected_to(role: :reading) do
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
guard = "mlc:{shop:#{key}}"
overdue = -> { cache.redis.with { |redis| redis.set(guard, redis.get(guard).sub(/\|\d{13}\|/, '|1|')) } }
puts "overdue: #{cache.fetch(key, force: true) { overdue.call && 'loaded' }} #{cache.exist?(key)}"
puts "citext: #{cache.fetch('mail/Ann') { 'loaded' }} #{cache.exist?('mail/Ann')}"
cache.write('other', 'written')
puts "other: #{cache.fetch('other') { 'loaded' }}"

redis = Redis.new(url: ENV.fetch('REDIS_URL'))
puts "batch: #{cache.read_multi('other', 'exact/none', key).values.join(' ')}"
heard = []
ActiveSupport::Notifications.subscribed(->(*, event) { heard << event[:hit] }, /cache_read/) do
  cache.delete(key)
  2.times { cache.fetch(key, expires_in: 60) { 'x' * 9000 } }
end
puts "events: #{heard.join(' ')}"
puts "compressed, with a ttl: #{redis.strlen("shop:#{key}") < 1000} #{redis.ttl("shop:#{key}").positive?}"
puts "increment: #{cache.increment(key) || false} #{cache.increment('counter')}"
puts "wrong namespace: #{MlcacheStore.new(mlcache_namespace: 'shpo', **options).fetch('exact/none') { 'loaded' }}"

cache.fetch(key, force: true) { ApplicationRecord.connected_to(role: :reading) { Page.find(ARGV.last).body } }
raise "a replica's row is cached" if cache.exist?(key)

class Copy < ActiveRecord::Base
  self.table_name = 'page'
end
Copy.establish_connection(databases[:reading].merge(replica: true))
cache.fetch(key) { Copy.find(ARGV.last).body }
raise 'a class that only has a replica is cached' if cache.exist?(key)

Page.cache do
  Page.find(ARGV.last)
  change.call('newer')
  raise 'the query cache has answered' if cache.fetch(key) { Page.find(ARGV.last).body } != 'newer'
end
change.call('new')

cache.delete(key)
ApplicationRecord.connected_to(role: :reading) do
  cache.fetch(key) { Page.where(name: 'none').delete_all }
  raise 'a block has written under the reading role'
rescue ActiveRecord::ReadOnlyError
  nil
end

Renamed = Struct.new(:a)
cache.fetch(key) { Renamed.new }
Object.send(:remove_const, :Renamed)
raise 'an unreadable entry stays' if cache.fetch(key, version: 1) { 'loaded' } != cache.read(key)
raise 'another version stays' if cache.fetch(key, version: 2) { 'two' } != cache.read(key, version: 2)

Page.connection_pool.release_connection
raise 'a hit takes a connection' if cache.fetch(key) { nil } != 'two' || Page.connection_pool.active_connection?
