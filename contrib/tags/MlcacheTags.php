<?php

// Invalidates a tag of Laravel's Redis cache whenever mlcache names it.  It needs phpredis.  See docs/tags.md.
// Copy this file into app/Console/Commands, and MlcacheTagWorker.php into app/Cache, and run
//
//   php artisan mlcache:tags NAME
//
// From Laravel 10 on, an entry is found only through the sets of its tags.  If a request stores it
// while such a set is removed, nothing can invalidate it any more.  So this command removes no such set.

namespace App\Console\Commands;

use App\Cache\MlcacheTagWorker;
use Closure;
use Illuminate\Cache\RedisStore;
use Illuminate\Cache\RedisTagSet;
use Illuminate\Console\Command;
use Illuminate\Contracts\Cache\Repository;
use Redis;
use RuntimeException;

class MlcacheTags extends Command
{
    private const BATCH = 1000; // keys in one command
    private const PROBE_TAG = 'mlcache-tags-probe';

    protected $signature = 'mlcache:tags
        {name : A name for the cache, under which the worker stores its position}
        {--store= : The cache store, unless it is the default one}
        {--connection=mlcache : The Redis connection that has the events}
        {--delays=' . MlcacheTagWorker::DELAYS . ' : The milliseconds after which a tag is invalidated again}';
    protected $description = 'Invalidate the cache tags of the rows that change';

    private Repository $cache;
    private RedisStore $store;

    public function handle(): void
    {
        $this->cache = $this->laravel['cache']->store($this->option('store'));
        $store = $this->cache->getStore();
        if (!$store instanceof RedisStore || !$store->connection()->client() instanceof Redis) {
            throw new RuntimeException('The cache store must use a single Redis, through phpredis. See --store.');
        }
        $this->store = $store;
        $this->withProbe(fn () => $this->invalidate([self::PROBE_TAG]));

        (new MlcacheTagWorker(
            $this->laravel['redis']->connection($this->option('connection'))->client(),
            $this->argument('name'),
            $this->option('delays'),
            fn (array $tags) => $this->invalidate($tags),
            fn () => $this->withProbe(fn () => $this->deleteTaggedEntries()),
            fn (string $message) => $this->line($message)
        ))->run();
    }

    /**
     * Most tags of a bulk write have no entries.  One round trip finds those that may have some.
     *
     * @param list<string> $tags
     */
    private function invalidate(array $tags): void
    {
        $tagSet = $this->cache->tags([])->getTags();
        $pipeline = $this->store->connection()->client()->pipeline();
        foreach ($tags as $tag) {
            $pipeline->exists($this->store->getPrefix() . $tagSet->tagKey($tag));
        }
        foreach (array_combine($tags, $pipeline->exec()) as $tag => $count) {
            if ($count !== 0) {
                $this->invalidateTag((string) $tag);
            }
        }
    }

    private function invalidateTag(string $tag): void
    {
        $tagged = $this->cache->tags([$tag]);
        if (!$tagged->getTags() instanceof RedisTagSet) {
            $tagged->flush();
            return;
        }
        // This is flush() without its last step.  Laravel 10's own scan finds nothing with phpredis 6.1 and later.
        [$redis, $prefix, $cursor] = [$this->store->connection()->client(), $this->store->getPrefix(), null];
        do {
            $entries = $redis->zScan($prefix . $tagged->getTags()->tagKey($tag), $cursor, null, self::BATCH);
            if ($entries) {
                $redis->del(array_map(fn (string $key): string => $prefix . $key, array_keys($entries)));
            }
        } while ($cursor);
        // An entry's name leaves the set when the entry would have expired.
        $tagged->flushStale();
    }

    // The store's own flush() would also remove the sets, and all else in its Redis database, such as queues.
    private function deleteTaggedEntries(): void
    {
        $redis = $this->store->connection()->client();
        $prefix = $redis->_prefix($this->store->getPrefix());
        // The key of such an entry begins with a hash of its tags, and a colon.
        $hash = rtrim($this->cache->tags([])->taggedItemKey(''), ':');
        $pattern = addcslashes($prefix, '*?[]\\') . str_repeat('[0-9a-f]', strlen($hash)) . ':*';
        $cursor = '0';
        do {
            [$cursor, $keys] = $redis->rawCommand('SCAN', $cursor, 'MATCH', $pattern, 'COUNT', self::BATCH);
            $keys = array_filter($keys, fn (string $key): bool => !$this->isLockout($key, strlen($prefix . $hash)));
            if ($keys !== [] && $redis->rawCommand('UNLINK', ...$keys) === false) {
                throw new RuntimeException('Redis has refused UNLINK: ' . $redis->getLastError());
            }
        } while ($cursor !== '0');
    }

    // The rate limiter has a counter under a hash of the same length, and its lockout under "HASH:timer".
    private function isLockout(string $key, int $hashEnd): bool
    {
        return substr($key, $hashEnd) === ':timer'
            && $this->store->connection()->client()->rawCommand('EXISTS', substr($key, 0, $hashEnd)) === 1;
    }

    // Both removals rely on how Laravel stores its entries, so each must show that it removes one.
    private function withProbe(Closure $removal): void
    {
        $probe = bin2hex(random_bytes(8));
        $this->cache->tags([self::PROBE_TAG])->put($probe, true, 3600);
        $removal();
        if ($this->cache->tags([self::PROBE_TAG])->has($probe)) {
            throw new RuntimeException('The worker cannot remove the entries of this version of Laravel and phpredis.');
        }
    }
}
