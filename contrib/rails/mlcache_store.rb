# frozen_string_literal: true

require 'active_support/cache'
require 'active_support/cache/redis_cache_store'
require 'securerandom'

# A Redis store for Rails whose fetch fills under a lease of mlcache, so that no slow load
# leaves an old value.  See docs/your-cache.md.
#
#   config.cache_store = MlcacheStore.new(url: ..., mlcache_namespace: 'shop', keys: [%r{\Aproduct/(\d+)\z}])
#
# Each of "keys" matches the keys of one rule, with a group for each column.  All other keys
# behave as in RedisCacheStore.
class MlcacheStore < ActiveSupport::Cache::RedisCacheStore
  RuleKey = Class.new(String)
  WRAPPER = /\A\{"mlcache:opaque":"(.*)"\}\z/n

  def initialize(keys:, mlcache_namespace:, lease: 10, **options)
    super(**options)
    @keys = keys
    @mlcache_namespace = mlcache_namespace
    @lease_ms = (lease * 1000).to_i
  end

  def fetch(name, options = nil)
    options = merged_options(options)
    key = normalize_key(name, options)
    return super unless block_given? && key.is_a?(RuleKey)

    on_primary do |db|
      command('UNLINK', key) if options[:force]
      # A transaction may have an old snapshot, or writes that nobody else is to see.
      next yield(name) if db.transaction_open?

      fetch_with_lease(db, key, normalize_version(name, options), options) { db.uncached { yield(name) } }
    end
  end

  def fetch_multi(*names, &block)
    options = names.extract_options!
    return super(*names, options, &block) unless block && any_of_rules?(names, options)

    names.to_h { |name| [name, fetch(name, options, &block)] }
  end

  def read_multi(*names)
    options = names.extract_options!
    return super(*names, options) unless any_of_rules?(names, options)

    names.to_h { |name| [name, read(name, options)] }.compact
  end

  def write_multi(values, options = nil)
    any_of_rules?(values.keys, options) ? values.each { |name, value| write(name, value, options) } : super
  end

  private

  def any_of_rules?(names, options) = names.any? { |name| normalize_key(name, options).is_a?(RuleKey) }

  # A rule escapes the values in its keys.
  def normalize_key(name, options = nil)
    key = super
    text = key.dup.force_encoding('UTF-8')
    match = text.valid_encoding? && @keys.filter_map { |pattern| pattern.match(text) }.first
    return key unless match

    (match.size - 1).downto(1) do |i|
      text[match.begin(i)...match.end(i)] = match[i].gsub(/[\x00-\x7f&&[^\w.~@+=,-]]/) { |c| format('%%%02X', c.ord) }
    end
    RuleKey.new(text)
  end

  def read_entry(key, **options)
    key.is_a?(RuleKey) ? unwrap(*call('mlc_peek', key)) : super
  end

  # Nobody knows how old a value is that comes without a lease.
  def write_entry(key, entry, **options)
    return super unless key.is_a?(RuleKey)

    command('UNLINK', key)
    false
  end

  def fetch_with_lease(db, key, version, options)
    token = SecureRandom.hex
    kind = found = nil
    50.times do
      kind, found = call('mlc_get', key, token, @lease_ms)
      entry = unwrap(kind, found)
      return entry.value if entry && !entry.mismatched?(version)
      break unless %w[hit busy].include?(kind)

      kind == 'hit' ? command('UNLINK', key) : sleep(0.02)
    end
    value = yield
    return value if kind != 'lease' || (value.nil? && options[:skip_nil])

    payload = %({"mlcache:opaque":"#{[Marshal.dump([value, version])].pack('m0')}"})
    hi = db.uncached { db.select_value('SELECT mlcache.fill_version()') }
    kind = call('mlc_fill', key, token, payload, (options[:expires_in].to_f * 1000).ceil, found, hi, 0)
    log_refusal(key) if kind == 'refused'
    value
  ensure
    call('mlc_get', key, token, 1) if kind == 'lease'
  end

  def log_refusal(key)
    (logger || Kernel).warn("mlcache has not cached #{key}: its row changed during the load, the lease ran out, " \
                            'or the spelling of the key cannot be verified, as with citext')
  end

  def unwrap(kind = nil, payload = nil, *)
    return unless kind == 'hit' && (match = WRAPPER.match(payload.b))

    # RedisCacheStore trusts its Redis in the same way.
    value, version = Marshal.load(match[1].unpack1('m0')) # rubocop:disable Security/MarshalLoad
    ActiveSupport::Cache::Entry.new(value, version: version, compress: false)
  end

  def on_primary
    base = ActiveRecord::Base
    return yield base.connection if base.current_role == :writing

    base.connected_to(role: :writing) { yield base.connection }
  end

  def call(function, key, *arguments) = command('FCALL', function, 1, key, *arguments, @mlcache_namespace)

  def command(*words) = failsafe(words.first) { redis.with { |connection| connection.call(*words) } }
end
