# frozen_string_literal: true

require 'active_support/cache'
require 'active_support/cache/redis_cache_store'
require 'active_support/notifications'
require 'securerandom'

# A Redis store for Rails whose fetch fills under a lease of mlcache, so that no slow load
# leaves an old value.  See docs/reference/your-cache.md.
#
#   config.cache_store = MlcacheStore.new(url: ..., mlcache_namespace: 'shop', keys: [%r{\Aproduct/(\d+)\z}])
#
# Each of "keys" matches the keys of one rule, with a group for each column.  All other keys
# behave as in RedisCacheStore.
class MlcacheStore < ActiveSupport::Cache::RedisCacheStore
  RuleKey = Class.new(String)
  # Entries that the store of 1.5 has left in Redis have no brackets and another content, so they are misses.
  WRAPPER = /\A\{"mlcache:opaque":\["(.*)"\]\}\z/n
  # "lo" is nil if Redis has given none.  "loaded" says that the primary has been read since.
  Lease = Struct.new(:token, :lo, :loaded)

  # Where and how a block reads its rows.
  module Primary
    module_function

    def connected(&block)
      base = ActiveRecord::Base
      role = ActiveRecord.try(:writing_role) || base.writing_role
      legacy = (ActiveRecord::VERSION::MAJOR < 7 ? base : ActiveRecord).try(:legacy_connection_handling)
      pools = -> { base.connection_handler.connection_pool_list(*(role unless legacy)) }
      return block.call(pools.call) if legacy && base.current_role == role

      # With nil, each class keeps the caller's ban on writes.
      ban = base.current_preventing_writes if legacy
      base.connected_to(role: role, prevent_writes: ban) { block.call(pools.call) }
    end

    # It may have an old snapshot, or writes that nobody else is to see.  This takes no connection.
    def in_transaction? = connected { |pools| pools.any? { |pool| pool.active_connection?&.transaction_open? } }

    # Returns the block's value, and whether it has stayed on the primary.
    def load
      outer = Thread.current[:mlcache_pools]
      used = Thread.current[:mlcache_pools] = []
      connected do |pools|
        ActiveRecord::Base.clear_query_caches_for_current_thread
        # Outside Rails, that misses the default handler of ActiveRecord 6.1.
        pools.each { |pool| pool.active_connection?&.clear_query_cache }
        value = yield
        value.load if value.is_a?(ActiveRecord::Relation)
        primaries = pools.reject { |pool| pool.db_config.replica? }
        # A connection that is being set up has no pool yet.
        [value, (used.grep(ActiveRecord::ConnectionAdapters::ConnectionPool) - primaries).empty?]
      end
    ensure
      Thread.current[:mlcache_pools] = outer&.concat(used)
    end

    def version
      connected do
        ActiveRecord::Base.connection_pool.with_connection do |db|
          db.uncached { db.select_value('SELECT mlcache.fill_version()') }
        end
      end
    end

    ActiveSupport::Notifications.subscribe('sql.active_record') do |*, event|
      Thread.current[:mlcache_pools]&.push(event[:connection].pool) if event[:connection]
    end
  end

  # Without "lease", a slow load is cached too, and another may begin after 10 seconds.
  def initialize(keys:, mlcache_namespace:, lease: nil, **options)
    super(**options)
    @keys = keys
    @mlcache_namespace = mlcache_namespace
    @lease_ms = ((lease || 10) * 1000).to_i
    @token_suffix = lease ? '' : '-lasting'
  end

  def fetch(name, options = nil, &block)
    with_leases([name], options, block) { |all, load| super(name, all, &load) }
  end

  def fetch_multi(*names, &block)
    options = names.extract_options!
    with_leases(names, options, block) { |all, load| super(*names, all, &load) }
  end

  %i[increment decrement].each do |method|
    define_method(method) do |name, *rest, **options|
      key = normalize_key(name, rest[1] || options)
      return super(name, *rest, **options) unless key.is_a?(RuleKey)

      log("cannot #{method} #{key}, since its rule keeps it equal to its rows")
      nil
    end
  end

  private

  # A rule escapes the values in its keys.
  def normalize_key(name, options = nil)
    key = super
    text = key.dup.force_encoding('UTF-8')
    match = text.valid_encoding? && @keys.filter_map { |pattern| pattern.match(text) }.first
    return key unless match

    (match.size - 1).downto(1) do |i|
      next unless match[i]

      text[match.begin(i)...match.end(i)] = match[i].gsub(/[\x00-\x7f&&[^\w.~@+=,-]]/) { |c| format('%%%02X', c.ord) }
    end
    RuleKey.new(text)
  end

  # ---- Rails' own reads and writes, to which it hands the leases of a fetch as an option ----

  def read_entry(key, **options)
    key.is_a?(RuleKey) ? read_rule_entries([key], options).first : super
  end

  def read_multi_entries(names, **options) = read_both(names, options) { |others| super(others, **options) }

  # Up to Rails 7.0, read_multi comes here directly.
  def read_multi_mget(*names)
    options = names.extract_options!
    read_both(names, merged_options(options)) { |others| super(*others, options) }
  end

  def write_entry(key, entry, **options)
    key.is_a?(RuleKey) ? write_rule_entries({ key => entry }, options) : super
  end

  def write_multi_entries(entries, **options)
    ours, others = entries.partition { |key, _| key.is_a?(RuleKey) }.map(&:to_h)
    write_rule_entries(ours, options) if ours.any?
    super(others, **options)
  end

  def read_both(names, options)
    ours = names.to_h { |name| [name, normalize_key(name, options)] }.select { |_, key| key.is_a?(RuleKey) }
    found = yield names - ours.keys
    return found if ours.empty?

    ours.keys.zip(read_rule_entries(ours.values, options)) do |name, entry|
      found[name] = entry.value if entry && !entry.expired? && !entry.mismatched?(normalize_version(name, options))
    end
    found.slice(*names)
  end

  def read_rule_entries(keys, options)
    leases = options[:mlcache_leases]
    return [] if leases&.frozen?

    answers = leases ? ask(keys, leases) : send_all(keys.map { |key| call('mlc_peek', key) })
    answers.map { |kind, payload| unwrap(payload, options) if kind == 'hit' }
  end

  # Nobody knows how old a value is that comes without a lease, so it only removes the entry.
  def write_rule_entries(entries, options)
    leases = options[:mlcache_leases]
    return fill(entries.select { |key, _| leases[key]&.loaded }, leases, options) if leases

    send_all([['UNLINK', *entries.keys]]) unless options[:unless_exist]
    false
  end

  def wrap(entry, options)
    bytes = serialize_entry(entry, **(ActiveSupport::VERSION::MAJOR < 7 ? options.slice(:raw) : options))
    %({"mlcache:opaque":["#{[bytes].pack('m0')}"]})
  end

  def unwrap(payload, options)
    match = WRAPPER.match(payload.b)
    return unless match

    bytes = match[1].unpack1('m0').force_encoding(options[:raw] ? 'UTF-8' : 'BINARY')
    deserialize_entry(bytes, raw: options[:raw])&.tap(&:value)
  rescue StandardError => e
    log("takes an entry for a miss, since it cannot be read: #{e.message}")
    nil
  end

  # ---- leases ----

  # Yields the options and the block for Rails' method.  In a transaction the leases stay empty.
  def with_leases(names, options, block)
    return yield options, block unless block && names.any? { |name| normalize_key(name, options).is_a?(RuleKey) }

    leases = Primary.in_transaction? ? {}.freeze : {}
    load = proc do |name, *rest|
      load_key(normalize_key(name, options), leases, options) { block.call(name, *rest) }
    end
    yield (options || {}).merge(mlcache_leases: leases), load
  ensure
    send_all(leases.filter_map { |key, lease| call('mlc_get', key, lease.token, 1) if lease.lo }) if leases
  end

  # Notes a lease for each key that is no hit.  A single key waits up to a second for another loader.
  def ask(keys, leases)
    token = SecureRandom.hex + @token_suffix
    answers = nil
    50.times do
      answers = send_all(keys.map { |key| call('mlc_get', key, token, @lease_ms) })
      break unless keys.one? && answers.dig(0, 0) == 'busy'

      sleep 0.02
    end
    keys.zip(answers) { |key, (kind, lo)| leases[key] = Lease.new(token, (lo if kind == 'lease')) unless kind == 'hit' }
    note_arming(answers.dig(0, 0) != 'unarmed')
    answers
  end

  def load_key(key, leases, options, &block)
    return yield unless key.is_a?(RuleKey)

    # Rails has not read the key, or has not liked its entry.
    unasked = !leases.frozen? && !leases.key?(key)
    send_all([['UNLINK', key]]) if unasked || options&.[](:force)
    ask([key], leases) if unasked
    value, on_primary = Primary.load(&block)
    log("has not cached #{key}: its block has switched to a replica") unless on_primary
    leases[key].loaded = on_primary if leases[key]&.lo
    value
  end

  def fill(entries, leases, options)
    return false if entries.empty?

    ttl = options[:expires_in] ? [(options[:expires_in].to_f * 1000).ceil, 1].max : 0
    hi = Primary.version
    calls = entries.map do |key, entry|
      call('mlc_fill', key, leases[key].token, wrap(entry, options), ttl, leases[key].lo, hi, 0)
    end
    entries.keys.zip(send_all(calls)).map do |key, answer|
      leases.delete(key) if answer
      log_refusal(key) if answer == 'refused'
      answer == 'ok'
    end.all?
  end

  # ---- Redis and the log ----

  def call(function, key, *arguments) = ['FCALL', function, 1, key, *arguments, @mlcache_namespace]

  # In one round trip.  After a failure there are no answers.
  def send_all(commands)
    return [] if commands.empty?

    failsafe(:mlcache, returning: []) do
      redis.with { |connection| connection.pipelined { |pipe| commands.each { |words| pipe.call(*words) } } }
    end
  end

  def note_arming(armed)
    log("caches nothing while namespace #{@mlcache_namespace} is unarmed, or misspelled") unless armed || @unarmed
    @unarmed = !armed
  end

  def log_refusal(key)
    log("has not cached #{key}: its row changed during the load, the lease ran out, " \
        'or the spelling of the key cannot be verified, as with citext')
  end

  def log(text) = (logger || Kernel).warn("mlcache #{text}")
end
