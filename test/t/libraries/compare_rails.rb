# frozen_string_literal: true

# Caches each booking as a record and as a summary.  With arguments it runs contrib/'s program.
require 'active_record'
require 'active_support/all'
require 'rails'

ActiveRecord::Base.establish_connection(adapter: 'postgresql', database: 'postgres')
Rails.cache = ActiveSupport::Cache::RedisCacheStore.new(url: ENV.fetch('REDIS_URL'), namespace: 'shop')

# Its state is a number in the table, and a word in Ruby.
class Booking < ActiveRecord::Base
  enum state: { asked: 0, held: 1, gone: 2 }
end

# Encrypts with a new random vector each time.
class Sealed < ActiveRecord::Type::String
  def serialize(value)
    "#{SecureRandom.hex(4)}#{value}"
  end
end

# Its entries have versions.
class Member < ActiveRecord::Base
  belongs_to :booking
  self.cache_versioning = true
  attribute :phone, Sealed.new
end

if ARGV.any?
  # The RedisClient of Rails 8.2 lacks these.
  Redis.undef_method(:mget, :scan, :scan_each)
  require_relative '../../../contrib/rails/mlcache_compare'
else
  Rails.cache.write('joined:3', Member.includes(:booking).find(3))
  Rails.cache.write('joined:4', Member.find(4))
  Booking.find_each do |each|
    Rails.cache.write("booking:#{each.id}", { booking: each })
    Rails.cache.write("raw:#{each.id}", each.to_json, raw: true)
    Rails.cache.write("summary:#{each.id}", { guest: "Dear #{each.guest}", fare: each.fare })
  end
  Member.find_each do |each|
    Rails.cache.fetch(each) { each }
    Rails.cache.fetch("hash/#{each.id}", version: each.cache_version) { each.attributes }
    Rails.cache.fetch("bookings/#{each.id}/member", version: each.cache_version) { each }
    Rails.cache.fetch("clubs/#{each.id}/member", version: '20230101000000000000') { each }
    Rails.cache.fetch("of/#{each.booking_id}", version: each.cache_version) { each }
    Rails.cache.fetch("own/#{each.id}", version: 2) { each }
    Rails.cache.write("sealed/#{each.id}", each.tap { each.phone = 'new' })
  end
end
