# frozen_string_literal: true

# rails.rb VALUE KEY...: fetches each key with Rails' own store, and prints what it gets.
require 'active_support/all'

cache = ActiveSupport::Cache::RedisCacheStore.new(url: ENV.fetch('REDIS_URL'), namespace: 'shop')
value, *keys = ARGV
puts keys.map { |key| cache.fetch(key, expires_in: 1.hour) { value } }.join(' ')
