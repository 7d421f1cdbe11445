<?php

// A Redis cache for Laravel whose remember() fills under a lease of mlcache, so that no slow
// load leaves an old value.  It needs phpredis.  See docs/reference/your-cache.md.
//
//   Cache::extend('mlcache', fn () => new MlcacheRepository(
//       Cache::store('redis')->getStore(), DB::connection(), 'shop', ['/^product\.(\d+)$/D']));
//
// Each pattern matches the keys of one rule, without prefixes, and has a group for each column.
// All other keys behave as in the store.

// An application copies one file, and only ever names the first class.
// phpcs:disable PSR1.Classes.ClassDeclaration.MultipleClasses

namespace App\Cache;

use ArrayObject;
use Closure;
use Illuminate\Cache\MemoizedStore;
use Illuminate\Cache\RedisStore;
use Illuminate\Cache\Repository;
use Illuminate\Container\Container;
use Illuminate\Database\Connection;
use Redis;
use UnitEnum;

// Laravel's own methods do the work.  This class only puts a lease around their callbacks.
class MlcacheRepository extends Repository
{
    private MlcacheStore $leases;

    // Without $leaseSeconds, a slow load is cached too, and another may begin after 10 seconds.
    public function __construct(
        RedisStore $store,
        Connection $db,
        string $namespace,
        array $patterns,
        ?int $leaseSeconds = null
    ) {
        parent::__construct($this->leases = new MlcacheStore($store, $db, $namespace, $patterns, $leaseSeconds));
        if (Container::getInstance()->bound('events')) {
            $this->setEventDispatcher(Container::getInstance()->make('events'));
        }
    }

    public function remember($key, $ttl, Closure $callback)
    {
        // From Laravel 13 on, it calls the next method.
        if (method_exists(parent::class, 'rememberWithWarmth')) {
            return parent::remember($key, $ttl, $callback);
        }
        return $this->bypasses($key) ? $callback() : parent::remember($key, $ttl, $this->leased($key, $callback));
    }

    public function rememberWithWarmth($key, $ttl, Closure $callback): array
    {
        return $this->bypasses($key) ? [$callback(), false]
            : parent::rememberWithWarmth($key, $ttl, $this->leased($key, $callback));
    }

    public function rememberForever($key, Closure $callback)
    {
        return $this->bypasses($key) ? $callback() : parent::rememberForever($key, $this->leased($key, $callback));
    }

    public function flexible($key, $ttl, $callback, $lock = null, $alwaysDefer = false)
    {
        return $this->bypasses($key) ? value($callback)
            : parent::flexible($key, $ttl, $this->leased($key, $callback), $lock, $alwaysDefer);
    }

    // For Cache::memo(), whose own repository would keep the callbacks from us.
    public function memoized(): static
    {
        $memo = clone $this;
        $memo->store = new MemoizedStore($this->getName(), $this);
        $memo->events = null;
        return $memo;
    }

    private function bypasses(mixed $key): bool
    {
        return $this->leases->ruleKey($key) !== null && $this->leases->inTransaction();
    }

    private function leased(mixed $key, mixed $callback): mixed
    {
        $name = $callback instanceof Closure ? $this->leases->ruleKey($key) : null;
        return $name === null ? $callback : fn () => $this->leases->load($name, $callback);
    }
}

// Reads and writes the keys of rules, and hands all others to the application's store.
class MlcacheStore extends RedisStore
{
    // By key, the loads that Laravel is about to write.  Clones of the store share it.
    private ArrayObject $loaded;
    private bool $unarmed = false;

    public function __construct(
        private RedisStore $plain,
        private Connection $db,
        private string $namespace,
        private array $patterns,
        private ?int $leaseSeconds
    ) {
        foreach (array_keys(get_class_vars(RedisStore::class)) as $property) {
            $this->$property = &$plain->$property;
        }
        $this->loaded = new ArrayObject();
    }

    public function get($key)
    {
        $name = $this->ruleKey($key);
        return $name === null ? $this->plain->get($key) : $this->unwrap($this->call('mlc_peek', $name));
    }

    public function many(array $keys)
    {
        $names = array_filter(array_combine($keys, array_map([$this, 'ruleKey'], $keys)));
        if ($names === []) {
            return $this->plain->many($keys);
        }
        $answers = $this->connection()->pipeline(function ($pipe) use ($names) {
            foreach ($names as $name) {
                $pipe->rawCommand('FCALL', 'mlc_peek', 1, $name, $this->namespace);
            }
        });
        $others = array_values(array_diff($keys, array_keys($names)));
        return array_replace(
            array_fill_keys($keys, null),
            array_combine(array_keys($names), array_map([$this, 'unwrap'], $answers)),
            $others === [] ? [] : $this->plain->many($others)
        );
    }

    public function put($key, $value, $seconds)
    {
        $name = $this->ruleKey($key);
        return $name === null ? $this->plain->put($key, $value, $seconds)
            : $this->write($name, $value, max(1, $seconds));
    }

    public function putMany(array $values, $seconds)
    {
        $others = array_filter($values, fn ($key) => $this->ruleKey($key) === null, ARRAY_FILTER_USE_KEY);
        $written = ($others === [] && $values !== []) || $this->plain->putMany($others, $seconds);
        foreach (array_diff_key($values, $others) as $key => $value) {
            $written = $this->put($key, $value, $seconds) && $written;
        }
        return $written;
    }

    public function forever($key, $value)
    {
        $name = $this->ruleKey($key);
        return $name === null ? $this->plain->forever($key, $value) : $this->write($name, $value, 0);
    }

    public function add($key, $value, $seconds)
    {
        return $this->ruleKey($key) === null && $this->plain->add($key, $value, $seconds);
    }

    public function increment($key, $value = 1)
    {
        return $this->mayChange($key, 'increment') ? $this->plain->increment($key, $value) : false;
    }

    public function decrement($key, $value = 1)
    {
        return $this->mayChange($key, 'decrement') ? $this->plain->decrement($key, $value) : false;
    }

    public function touch($key, $seconds)
    {
        return $this->mayChange($key, 'touch') && $this->plain->touch($key, $seconds);
    }

    public function forget($key)
    {
        $name = $this->ruleKey($key);
        return $name === null ? $this->plain->forget($key) : $this->remove($name);
    }

    public function tags($names)
    {
        return $this->plain->tags(...func_get_args());
    }

    // The key in Redis, with its values escaped as a rule does it; null if no pattern matches.
    public function ruleKey(mixed $key): ?string
    {
        $key = $key instanceof UnitEnum ? $key->value ?? $key->name : $key;
        foreach (is_string($key) ? $this->patterns : [] as $pattern) {
            if (!preg_match($pattern, $key, $groups, PREG_OFFSET_CAPTURE)) {
                continue;
            }
            for ($i = array_key_last($groups); $i > 0; $i--) {
                [$value, $offset] = $groups[$i];
                $escaped = preg_replace_callback('/[^\w.~@+=,\x80-\xff-]/', fn ($c) => rawurlencode($c[0]), $value);
                $key = substr_replace($key, $escaped, $offset, strlen($value));
            }
            return $this->connection()->client()->_prefix($this->getPrefix() . $key);
        }
        return null;
    }

    // It may have an old snapshot, or writes that nobody else is to see.
    public function inTransaction(): bool
    {
        return array_sum(array_map(fn ($db) => $db->transactionLevel(), $this->databases())) > 0;
    }

    // Runs the callback under a lease, or waits up to a second for the value of another loader.
    public function load(string $name, Closure $callback): mixed
    {
        $token = bin2hex(random_bytes(16)) . ($this->leaseSeconds === null ? '-lasting' : '');
        $answer = $this->inTransaction() ? ['bypass'] : $this->ask($name, $token);
        $lo = $answer[0] === 'lease' ? $answer[1] : null;
        $fills = false;
        try {
            $value = $this->unwrap($answer);
            if ($value === null) {
                [$value, $fills] = $this->onPrimary($name, $callback);
            }
            $this->loaded[$name] = ['value' => $value, 'token' => $token, 'lo' => $fills ? $lo : null];
            return $value;
        } finally {
            if (!$fills && $lo !== null) {
                $this->call('mlc_get', $name, $token, 1);
            }
        }
    }

    private function ask(string $name, string $token): array
    {
        for ($try = 0; $try < 50; $try++) {
            $answer = $this->call('mlc_get', $name, $token, ($this->leaseSeconds ?? 10) * 1000) ?: ['error'];
            if ($answer[0] === 'busy') {
                usleep(20000);
            } elseif ($answer[0] === 'hit' && $try === 0) {
                // Laravel has not liked this entry.
                $this->remove($name);
            } else {
                break;
            }
        }
        if ($answer[0] === 'unarmed' && !$this->unarmed) {
            error_log("mlcache caches nothing while namespace $this->namespace is unarmed, or misspelled");
        }
        $this->unarmed = $answer[0] === 'unarmed';
        return $answer;
    }

    // DB::purge() replaces a connection, and a model may name another.
    private function databases(): array
    {
        $app = Container::getInstance();
        return [$this->db, ...array_values($app->bound('db') ? $app->make('db')->getConnections() : [])];
    }

    // Laravel makes a connection at its first use.  This opens no socket.
    private function makeConnectionsWithReplicas(): void
    {
        $app = Container::getInstance();
        $configured = $app->bound('db') && $app->bound('config') ? $app['config']['database.connections'] : [];
        foreach (array_keys(array_filter($configured ?? [], fn ($config) => isset($config['read']))) as $name) {
            $app->make('db')->connection($name);
        }
    }

    // Returns the callback's value, and whether it may be cached.
    private function onPrimary(string $name, Closure $callback): array
    {
        $this->makeConnectionsWithReplicas();
        $databases = $this->databases();
        $replicas = array_map(fn ($db) => $db->getRawReadPdo(), $databases);
        try {
            array_walk($databases, fn ($db) => $db->setReadPdo(null));
            $value = $callback();
            // A connection that is made again has its replica back.
            if (array_filter($this->databases(), fn ($db) => $db->getRawReadPdo() instanceof \PDO) !== []) {
                error_log("mlcache has not cached $name: its callback has read a replica");
                return [$value, false];
            }
            return [$value, $value !== null];
        } finally {
            array_walk($databases, fn ($db, $i) => $db->setReadPdo($db->getRawReadPdo() ?? $replicas[$i]));
        }
    }

    // Nobody knows how old a value is that comes without a lease, so it only removes the entry.
    private function write(string $name, mixed $value, int $seconds): bool
    {
        $load = $this->loaded[$name] ?? null;
        if ($load === null || $load['value'] !== $value) {
            $this->remove($name);
            return false;
        }
        unset($this->loaded[$name]);
        if ($load['lo'] === null) {
            return false;
        }
        $payload = $this->wrap($value);
        $hi = $this->db->selectOne('SELECT mlcache.fill_version() AS hi', [], false)->hi;
        $answer = $this->call('mlc_fill', $name, $load['token'], $payload, $seconds * 1000, $load['lo'], $hi, 0);
        if ($answer === false) {
            $this->call('mlc_get', $name, $load['token'], 1);
        } elseif ($answer === 'refused') {
            error_log("mlcache has not cached $name: its row changed during the load, the lease ran out, "
                . 'or the spelling of the key cannot be verified, as with citext');
        }
        return $answer === 'ok';
    }

    private function remove(string $name): bool
    {
        if (isset($this->loaded[$name])) {
            $this->call('mlc_get', $name, $this->loaded[$name]['token'], 1);
            unset($this->loaded[$name]);
        }
        return $this->connection()->executeRaw(['UNLINK', $name]) === 1;
    }

    private function mayChange(mixed $key, string $method): bool
    {
        $name = $this->ruleKey($key);
        if ($name !== null) {
            error_log("mlcache cannot $method $name, since its rule keeps it equal to its rows");
        }
        return $name === null;
    }

    // The first key tells mlcache that the value is no row, so a compressed value has that key too.
    private function wrap(mixed $value): string
    {
        $client = $this->connection()->client();
        $entry = $client->getOption(Redis::OPT_COMPRESSION) === Redis::COMPRESSION_NONE
            ? ['mlcache:opaque' => base64_encode(serialize($value))]
            : ['mlcache:opaque' => null, 'compressed' => base64_encode($client->_compress(serialize($value)))];
        return json_encode($entry, JSON_UNESCAPED_SLASHES);
    }

    private function unwrap(array|false $answer): mixed
    {
        if (!$answer || $answer[0] !== 'hit' || !str_starts_with($answer[1], '{"mlcache:opaque":')) {
            return null;
        }
        $entry = json_decode($answer[1], true);
        return $this->plain->unserialize(isset($entry['compressed'])
            ? $this->connection()->client()->_uncompress(base64_decode($entry['compressed']))
            : base64_decode($entry['mlcache:opaque']));
    }

    // An error reply is false.  A lost connection throws, as it does in the store.
    private function call(string $function, string $name, mixed ...$arguments): mixed
    {
        return $this->connection()->executeRaw(['FCALL', $function, 1, $name, ...$arguments, $this->namespace]);
    }
}
