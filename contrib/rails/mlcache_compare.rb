# frozen_string_literal: true

# Compares the values in Rails' Redis cache with their rows.  See docs/audit.md.
#
#   bin/rails runner mlcache_compare.rb products 'shop:product/{id}'
class MlcacheCompare
  BATCH = 2000 # keys that vote together
  MOST_BYTES = 65_536 # of one value, so that a batch fits into a jsonb
  COMPARE = 'SELECT key, class, field, equal, compared FROM mlcache.compare($1, $2, $3)'

  # @param table [String]
  # @param template [String]
  def initialize(table, template)
    @table = table
    @template = template
    @database = ActiveRecord::Base.connection.raw_connection
    @database.exec('SET client_min_messages = notice')
    @database.set_notice_processor { |notice| @notices << notice }
  end

  def run
    total = 0
    Rails.cache.redis.with do |redis|
      redis.scan_each(match: @template.gsub(/\{.*\}|[\\\[]/, '*'), count: 1000).each_slice(BATCH) do |keys|
        found = look(keys)
        if found.any?
          sleep 1 # A deletion may be on its way.
          puts look(keys).slice(*found.keys).values.sort
        end
        warn "#{@notices.join}#{total += keys.size} keys read"
      end
    end
    warn 'No key matches. The template needs the prefix that keys have in Redis.' if total.zero?
  end

  private

  # A record gives its columns as it would store them, so an enum is a number again.
  def plain(value)
    case value
    when ActiveRecord::Base
      attributes = value.instance_variable_get(:@attributes)
      value.attribute_names.to_h { |name| [name, plain(attributes[name].value_for_database)] }
    when ActiveRecord::ConnectionAdapters::PostgreSQL::OID::Array::Data then value.values
    when Hash then value.transform_values { |inner| plain(inner) }
    when Array then value.map { |inner| plain(inner) }
    else value
    end
  end

  # Unlike read, read_entry takes the whole key, ignores versions, and deletes no expired entry.
  # JSON that was written with `raw: true` has no envelope.
  def entry_of(key)
    raw = Rails.cache.send(:read_entry, key, raw: true)
    raw && raw.value.b.start_with?('{', '[') ? raw : Rails.cache.send(:read_entry, key)
  end

  # @return [Array, nil] the key and its JSON, which is nil for a value that cannot be handed over
  def read(key)
    entry = entry_of(key)
    return if entry.nil? || entry.expired?

    json = plain(entry.value).to_json
    [key, (json if json.bytesize <= MOST_BYTES)]
  rescue StandardError, SystemStackError => e
    warn "a value was not decoded: #{e.class}"
    [key, nil]
  end

  # @return [Hash] a line for each finding, by its key, field and cached value
  def look(keys)
    copies = keys.filter_map { |key| read(key) if key.valid_encoding? && !key.include?("\0") }.to_h
    @notices = []
    rows = @database.exec_params(COMPARE, [@table, @template, copies.to_json]).values
    rows.to_h { |row| [[row[0], row[2], copies[row[0]]], row.compact.join(' ')] }
  end
end

MlcacheCompare.new(*ARGV).run
