<?php

// A Redis cache for Laravel whose remember() fills under a lease of mlcache, so that no slow
// load leaves an old value.  It needs phpredis.  See docs/your-cache.md.
//
//   Cache::extend('mlcache', fn () => new MlcacheRepository(
//       Cache::store('redis')->getStore(), DB::connection(), 'shop', ['/^product\.(\d+)$/D']));
//
// Each pattern matches the keys of one rule, without prefixes, and has a group for each column.
// All other keys behave as in the store.

namespace App\Cache;

use Closure;
use Illuminate\Cache\RedisStore;
use Illuminate\Cache\Repository;
use Illuminate\Database\Connection;

class MlcacheRepository extends Repository
{
    public function __construct(
        RedisStore $store,
        private Connection $db,
        private string $namespace,
        private array $patterns,
        private int $leaseSeconds = 10
    ) {
        parent::__construct($store);
    }

    public function remember($key, $ttl, Closure $callback)
    {
        $name = $this->ruleKey($key);
        if ($name === null) {
            return parent::remember($key, $ttl, $callback);
        }
        // A transaction may have an old snapshot, or writes that nobody else is to see.
        if ($this->db->transactionLevel() > 0) {
            return $callback();
        }
        $token = bin2hex(random_bytes(16));
        for ($try = 0; $try < 50; $try++) {
            $answer = $this->call('mlc_get', $name, $token, $this->leaseSeconds * 1000) ?: ['error'];
            if (($value = $this->unwrap($answer)) !== null) {
                return $value;
            }
            if ($answer[0] !== 'hit' && $answer[0] !== 'busy') {
                break;
            }
            $answer[0] === 'hit' ? $this->forget($key) : usleep(20000);
        }

        $replica = $this->db->getRawReadPdo();
        $leased = $answer[0] === 'lease';
        try {
            $this->db->setReadPdo(null);
            $value = $callback();
            $ttl = value($ttl, $value);
            $seconds = $ttl === null ? null : $this->getSeconds($ttl);
            if ($leased && $value !== null && $seconds !== 0) {
                $this->fill($name, $token, $value, $seconds ?? 0, $answer[1]);
                $leased = false;
            }
            return $value;
        } finally {
            $this->db->setReadPdo($replica);
            if ($leased) {
                $this->call('mlc_get', $name, $token, 1);
            }
        }
    }

    public function rememberForever($key, Closure $callback)
    {
        return $this->remember($key, null, $callback);
    }

    public function get($key, $default = null): mixed
    {
        $name = $this->ruleKey($key);
        return $name === null ? parent::get($key, $default)
            : $this->unwrap($this->call('mlc_peek', $name)) ?? value($default);
    }

    public function many(array $keys)
    {
        return collect($keys)->mapWithKeys(fn ($value, $key) => is_string($key)
            ? [$key => $this->get($key, $value)] : [$value => $this->get($value)])->all();
    }

    public function put($key, $value, $ttl = null)
    {
        return $this->mayWrite($key) && parent::put($key, $value, $ttl);
    }

    public function putMany(array $values, $ttl = null)
    {
        return !collect($values)->map(fn ($value, $key) => $this->put($key, $value, $ttl))->contains(false);
    }

    public function forever($key, $value)
    {
        return $this->mayWrite($key) && parent::forever($key, $value);
    }

    public function add($key, $value, $ttl = null)
    {
        return $this->ruleKey($key) === null && parent::add($key, $value, $ttl);
    }

    public function forget($key)
    {
        $name = $this->ruleKey($key);
        return $name === null ? parent::forget($key) : $this->store->connection()->executeRaw(['UNLINK', $name]) === 1;
    }

    // Nobody knows how old a value is that comes without a lease, so it only removes the entry.
    private function mayWrite(mixed $key): bool
    {
        if ($this->ruleKey($key) === null) {
            return true;
        }
        $this->forget($key);
        return false;
    }

    // The key in Redis, with its values escaped as a rule does it; null if no pattern matches.
    private function ruleKey(mixed $key): ?string
    {
        foreach (is_string($key) ? $this->patterns : [] as $pattern) {
            if (!preg_match($pattern, $key, $groups, PREG_OFFSET_CAPTURE)) {
                continue;
            }
            for ($i = array_key_last($groups); $i > 0; $i--) {
                [$value, $offset] = $groups[$i];
                $escaped = preg_replace_callback('/[^\w.~@+=,\x80-\xff-]/', fn ($c) => rawurlencode($c[0]), $value);
                $key = substr_replace($key, $escaped, $offset, strlen($value));
            }
            return $this->store->connection()->client()->_prefix($this->store->getPrefix() . $key);
        }
        return null;
    }

    private function fill(string $name, string $token, mixed $value, int $seconds, string $lo): void
    {
        $payload = json_encode(['mlcache:opaque' => base64_encode(serialize($value))]);
        $hi = $this->db->selectOne('SELECT mlcache.fill_version() AS hi')->hi;
        if ($this->call('mlc_fill', $name, $token, $payload, $seconds * 1000, $lo, $hi, 0) === 'refused') {
            error_log("mlcache has not cached $name: its row changed during the load, the lease ran out, "
                . 'or the spelling of the key cannot be verified, as with citext');
        }
    }

    private function unwrap(array|false $answer): mixed
    {
        $wrapped = $answer && $answer[0] === 'hit' ? json_decode($answer[1], true)['mlcache:opaque'] ?? null : null;
        return $wrapped === null ? null : unserialize(base64_decode($wrapped));
    }

    // An error reply is false.  A lost connection throws, as it does in the store.
    private function call(string $function, string $name, mixed ...$arguments): mixed
    {
        return $this->store->connection()->executeRaw(['FCALL', $function, 1, $name, ...$arguments, $this->namespace]);
    }
}
