# frozen_string_literal: true

# Compares the values in Rails' Redis cache with their rows.  See docs/audit.md.
#
#   bin/rails runner mlcache_compare.rb products 'shop:product/{id}'
#
# With `decode` instead, it is the decoder of "mlcache-sidecar compare", and needs no mlcache.
class MlcacheCompare
  BATCH = 2000 # keys that vote together
  MOST_BYTES = 65_536 # of one value, so that a batch fits into a jsonb
  COMPARE = 'SELECT key, class, field, equal, compared FROM mlcache.compare($1, $2, $3)'
  PLACEHOLDER = /\{([^{}]+)\}/
  RECORD = %r{(?:(\w+)/)?#{PLACEHOLDER}} # a placeholder, and the word before it
  VERSION = /(?:(\d+)-)?(\d{20}|\d{14})\b/ # a count, and a time

  # Answers each line of the input, which names keys, with their values.
  def self.decode
    programs = Hash.new { |all, arguments| all[arguments] = new(*arguments) }
    $stdin.each_line do |line|
      question = JSON.parse(line.force_encoding('UTF-8'))
      program = programs[question.values_at('table', 'template')]
      $stdout.puts '', JSON.generate(copies: program.copies_of(program.stored_under(question['keys'])))
      $stdout.flush
    end
  end

  # @param table [String]
  # @param template [String]
  def initialize(table, template)
    @table = table
    @template = template
    @model = Class.new(ActiveRecord::Base) { self.table_name = table }
    keep_idle_times
  end

  # @return [Hash] the bytes of those keys that are there
  def stored_under(keys)
    keys = keys.select { |key| key.valid_encoding? && !key.include?("\0") }
    keys.empty? ? {} : keys.zip(Rails.cache.redis.with { |redis| redis.call('MGET', *keys) }).to_h.compact
  end

  # @return [Hash] the JSON of those entries that Rails would serve
  def copies_of(stored)
    @superseded = 0
    stored.filter_map { |key, bytes| read(key, bytes.b) }.to_h
  end

  def run
    connect
    total = 0
    each_key.each_slice(BATCH) do |keys|
      found = look(keys)
      if found.any?
        sleep 1 # A deletion may be on its way.
        puts look(keys).slice(*found.keys).values.sort
      end
      warn "#{@notices.join}#{total += keys.size} keys read"
    end
    warn 'No key matches. The template needs the prefix that keys have in Redis.' if total.zero?
  end

  private

  # From Rails 8.2 the client is a RedisClient, which has no method for each command.  Both clients have `call`.
  def each_key(&block)
    return to_enum(:each_key) unless block

    pattern = @template.gsub(/\{.*\}|[\\\[]/, '*')
    cursor = '0'
    loop do
      cursor, keys = Rails.cache.redis.with { |redis| redis.call('SCAN', cursor, 'MATCH', pattern, 'COUNT', 1000) }
      keys.each(&block)
      break if cursor == '0'
    end
  end

  def keep_idle_times
    Rails.cache.redis.with { |redis| redis.call('CLIENT', 'NO-TOUCH', 'ON') }
  rescue StandardError
    nil # An ACL or a Redis before 7.2 refuses, and counts keys as used.
  end

  def connect
    @database = ActiveRecord::Base.connection.raw_connection
    @database.exec('SET client_min_messages = notice')
    @database.set_notice_processor { |notice| @notices << notice }
  end

  def plain(value)
    case value
    when ActiveRecord::Base then columns_of(value).merge(associations_of(value))
    when ActiveRecord::ConnectionAdapters::PostgreSQL::OID::Array::Data then value.values
    when Time then value.iso8601(6)
    when Hash then value.transform_values { |inner| plain(inner) }
    when Array, ActiveRecord::Relation then value.map { |inner| plain(inner) }
    else value
    end
  end

  # A record gives its columns as it has loaded them, so an enum is a number, and nothing is encrypted anew.
  def columns_of(record)
    attributes = record.instance_variable_get(:@attributes)
    record.attribute_names.to_h do |name|
      attribute = attributes[name]
      [name, plain(attribute.changed? ? attribute.value_for_database : attribute.original_value_for_database)]
    end
  end

  # Names the associations that were cached with a record, so that compare() sees that it ignores some rows.
  # They are not handed over, since they may lead back to the record.
  def associations_of(record)
    names = record.class.reflect_on_all_associations.map(&:name)
    loaded = names.select { |name| record.association(name).loaded? }
    loaded.empty? ? {} : { '(associations)' => loaded }
  end

  # @return [Hash, nil] the values of the placeholders, or nil if the key does not match the template
  def values_of(key)
    literals = @template.split(PLACEHOLDER, -1).each_slice(2).map { |text, _name| Regexp.escape(text) }
    values = key.match(/\A#{literals.join('(.*)')}\z/m)&.captures
    @template.scan(PLACEHOLDER).flatten.zip(values).to_h if values
  end

  def other_tables
    @other_tables ||= @model.connection.data_sources - [@table.delete('"').split('.').last]
  end

  # In fetch([user, 'profile']) the version is the user's, and says nothing of the profile.
  # @return [Boolean] whether some placeholder stands for a record of this table, and not of another
  def names_own_record?
    @template.scan(RECORD).any? { |word, column| !other_tables.include?(word) && !column.end_with?('_id') }
  end

  # @return [Hash] the models of other tables that the template names and that have versions, by placeholder
  def other_models
    @other_models ||= @template.scan(RECORD).filter_map do |word, column|
      next unless other_tables.include?(word)

      model = Class.new(ActiveRecord::Base) { self.table_name = word }
      [column, model] if model.primary_key && model.column_names.include?('updated_at')
    end.to_h
  end

  # @return [Boolean] whether one of these versions is that of the rows
  def current?(versions, rows)
    return false unless rows.klass.column_names.include?('updated_at')

    current = rows.maximum(:updated_at)&.utc&.strftime('%Y%m%d%H%M%S%6N').to_s
    versions.any? { |count, time| current.start_with?(time) && (count.nil? || count.to_i == rows.count) }
  end

  # fetch(record) stores the record's updated_at as the entry's version, and fetch(relation) the count too.
  # Once the rows have another version, Rails takes the entry for a miss.
  def superseded?(key, entry)
    versions = entry.version.to_s.scan(VERSION)
    values = values_of(key) if versions.any?
    return false if values.nil?

    rows = @model.where(values.slice(*@model.column_names))
    own = versions.select { |count, _time| count || names_own_record? }
    return @model.column_names.include?('updated_at') && !current?(own, rows) if own.any?
    return false if other_models.empty? || current?(versions, rows)

    other_models.none? { |column, model| current?(versions, model.where(model.primary_key => values[column])) }
  end

  # Unlike read, read_entry takes the whole key, ignores versions, and deletes no expired entry.
  # JSON that was written with `raw: true` has no envelope.
  def entry_of(key, stored)
    Rails.cache.send(:read_entry, key, raw: stored.start_with?('{', '['))
  end

  # @return [Array, nil] the key and its JSON, which is nil for a value that cannot be handed over
  def read(key, stored)
    entry = entry_of(key, stored)
    return if entry.nil? || entry.expired?

    if superseded?(key, entry)
      @superseded += 1
      return
    end
    json = plain(entry.value).to_json
    [key, (json if json.bytesize <= MOST_BYTES)]
  rescue StandardError, SystemStackError => e
    warn "a value was not decoded: #{e.class}"
    [key, nil]
  end

  # The JSON would not tell whether a value is the same as before, since an encrypted field is another each time.
  # @return [Hash] a line for each finding, by its key, field and stored bytes
  def look(keys)
    # One large reply would make a full Redis evict keys.
    stored = keys.flat_map { |key| stored_under([key]).to_a }.to_h
    copies = copies_of(stored)
    @notices = []
    @notices << "#{@superseded} entries were left out, since their rows have another version\n" if @superseded.positive?
    rows = @database.exec_params(COMPARE, [@table, @template, copies.to_json]).values
    rows.to_h { |row| [[row[0], row[2], stored[row[0]]], row.compact.join(' ')] }
  end
end

ARGV == ['decode'] ? MlcacheCompare.decode : MlcacheCompare.new(*ARGV).run
