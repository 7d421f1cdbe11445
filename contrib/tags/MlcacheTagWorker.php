<?php

// Follows mlcache's events, and has a cache invalidate the tag NAME for each event of the key
// "tag:NAME".  The commands for Laravel and Symfony share it.  It needs phpredis.  See docs/tags.md.
//
// The worker stores a position only when all work for the events up to it is done.  So it may be
// killed at any moment, and it handles no errors: it ends, and its next start does the work again.

namespace App\Cache;

use Closure;
use InvalidArgumentException;
use Redis;
use RuntimeException;
use SplQueue;

final class MlcacheTagWorker
{
    // The default of mlcache.delete_delays, in milliseconds.
    public const DELAYS = '100,2000';

    private const STREAM = 'mlc:events';
    private const PREFIX = 'tag:';
    private const NO_STREAM = '0-0'; // the position while the stream does not exist
    private const PAGE_EVENTS = 100;
    private const LONGEST_WAIT_MS = 500;
    private const GATHER_MS = 200; // A clear waits this long for the other events of its purge.
    private const REPORT_EVERY_MS = 1000;
    private const ALIVE_SECONDS = 30;

    /** @var list<int> The milliseconds after which a page's tags are invalidated, beginning with 0. */
    private array $delays = [0];
    /** @var list<SplQueue<array{readAt: float, tags: list<string>, position: string}>> The pages for each delay. */
    private array $queues;
    /** @var list<float> For each of these times, the cache needs a clear that begins no earlier. */
    private array $clearsOwed = [];

    private string $readTo = self::NO_STREAM;
    private string $clearedTo = self::NO_STREAM; // the stream's end before the last clear
    private ?string $finishedTo = null; // the last page whose invalidations were all repeated
    private bool $isAtEnd = false;
    private float $nextReport = 0;

    /**
     * @param Redis $redis is connected to the Redis database that has the stream.
     * @param string $name tells this cache's worker from those of other caches.
     * @param string $delays lists the milliseconds after which each invalidation is repeated.
     * @param Closure(list<string>): void $invalidate removes the entries of some tags, or throws.
     * @param Closure(): void $clear removes all entries, or throws.
     * @param Closure(string): void $log
     */
    public function __construct(
        private Redis $redis,
        private string $name,
        string $delays,
        private Closure $invalidate,
        private Closure $clear,
        private Closure $log
    ) {
        if (!preg_match('/^\d{1,9}(,\d{1,9})*$/D', $delays)) {
            throw new InvalidArgumentException('Give the delays in milliseconds, as in --delays=' . self::DELAYS . '.');
        }
        array_push($this->delays, ...array_map('intval', explode(',', $delays)));
        sort($this->delays);
        $this->queues = array_map(fn (): SplQueue => new SplQueue(), $this->delays);
    }

    // Ends only by an exception.
    public function run(): void
    {
        // Redis may return with older data.  Only the stored position goes back with it, so never reconnect.
        $this->redis->setOption(Redis::OPT_MAX_RETRIES, 0);
        $stored = $this->call('GET', "mlc:worker:$this->name:position");
        if (is_string($stored)) {
            $this->readTo = $stored;
        } else {
            $this->skipToEnd('The worker has no stored position.');
        }
        while (true) {
            if ($this->isAtEnd) {
                $this->call('XREAD', 'COUNT', 1, 'BLOCK', $this->idleTime(), 'STREAMS', self::STREAM, $this->readTo);
            }
            $this->readPage();
            $this->invalidateIfDue();
            $this->clearIfDue();
            $this->report();
        }
    }

    // The page begins with the last event that was read.  If that is gone, later ones may be gone too.
    private function readPage(): void
    {
        $entries = $this->call('XRANGE', self::STREAM, $this->readTo, '+', 'COUNT', self::PAGE_EVENTS + 1);
        [$end, $lastDeleted] = $this->describeStream();
        $this->isAtEnd = count($entries) <= self::PAGE_EVENTS;
        if ($end === $this->readTo) {
            return;
        }
        if (($entries[0][0] ?? null) !== $this->readTo || self::isAfter($lastDeleted, $this->readTo)) {
            $this->skipToEnd('Events were removed before the worker had read them.');
            return;
        }
        $tags = [];
        foreach (array_slice($entries, 1) as [$position, $pairs]) {
            $event = self::fieldsOf($pairs);
            if (($event['pattern'] ?? null) === '*') {
                $this->skipToEnd('mlcache has announced a gap in its events.');
                return;
            }
            if (str_starts_with($event['key'] ?? '', self::PREFIX)) {
                $tags[] = substr($event['key'], strlen(self::PREFIX));
            } elseif (self::purgesTags($event) && self::isAfter($position, $this->clearedTo)) {
                // mlcache repeats a purge for slow readers, and that comes as another event.
                $this->clearsOwed[] = self::now();
            }
            $this->readTo = $position;
        }
        $this->enqueue($tags);
    }

    // A clear stands in for the skipped events, and a second one for their repeats.
    private function skipToEnd(string $reason): void
    {
        [$this->readTo] = $this->describeStream();
        ($this->log)($this->readTo !== self::NO_STREAM ? $reason
            : 'This Redis database has no stream ' . self::STREAM . '. The worker waits for it.');
        array_push($this->clearsOwed, self::now(), self::now() + max($this->delays));
        $this->enqueue([]);
    }

    /** @param list<string> $tags are those of the events up to readTo. */
    private function enqueue(array $tags): void
    {
        $this->queues[0]->enqueue(['readAt' => self::now(), 'tags' => $tags, 'position' => $this->readTo]);
    }

    private function invalidateIfDue(): void
    {
        $now = self::now();
        $tags = [];
        foreach ($this->queues as $step => $queue) {
            while ($this->invalidationTime($step) <= $now) {
                $page = $queue->dequeue();
                array_push($tags, ...$page['tags']);
                if (isset($this->queues[$step + 1])) {
                    $this->queues[$step + 1]->enqueue($page);
                } else {
                    $this->finishedTo = $page['position'];
                }
            }
        }
        if ($tags !== []) {
            ($this->invalidate)(array_values(array_unique($tags)));
        }
    }

    private function clearIfDue(): void
    {
        $now = self::now();
        if ($this->clearTime() > $now) {
            return;
        }
        [$this->clearedTo] = $this->describeStream();
        ($this->clear)();
        ($this->log)('The cache was cleared.');
        $this->clearsOwed = array_values(array_filter($this->clearsOwed, fn (float $time): bool => $time > $now));
    }

    // Stores the position, and tells monitors that the worker keeps up with the stream.
    private function report(): void
    {
        if (self::now() < $this->nextReport || $this->clearsOwed !== [] || $this->readTo === self::NO_STREAM) {
            return;
        }
        $this->nextReport = self::now() + self::REPORT_EVERY_MS;
        if ($this->finishedTo !== null) {
            $this->call('SET', "mlc:worker:$this->name:position", $this->finishedTo);
        }
        if ($this->isAtEnd) {
            $this->call('SET', "mlc:worker:$this->name:alive", $this->readTo, 'EX', self::ALIVE_SECONDS);
        }
    }

    private function invalidationTime(int $step): float
    {
        return $this->queues[$step]->isEmpty() ? INF : $this->queues[$step]->bottom()['readAt'] + $this->delays[$step];
    }

    private function clearTime(): float
    {
        return min([INF, ...$this->clearsOwed]) + self::GATHER_MS;
    }

    // The milliseconds until some work is due.  Redis would take 0 for no limit.
    private function idleTime(): int
    {
        $times = array_map(fn (int $step): float => $this->invalidationTime($step), array_keys($this->queues));
        return (int) max(1, min(self::LONGEST_WAIT_MS, ceil(min($this->clearTime(), ...$times) - self::now())));
    }

    /** @return array{string, string} The stream's last position, and the last one that a consumer has deleted. */
    private function describeStream(): array
    {
        if ($this->call('EXISTS', self::STREAM) === 0) {
            return [self::NO_STREAM, self::NO_STREAM];
        }
        $stream = self::fieldsOf($this->call('XINFO', 'STREAM', self::STREAM));
        return [$stream['last-generated-id'], $stream['max-deleted-entry-id']];
    }

    // phpredis throws for some errors, and only notes the others.
    private function call(string $command, string|int ...$arguments): mixed
    {
        $this->redis->clearLastError();
        $reply = $this->redis->rawCommand($command, ...$arguments);
        if ($this->redis->getLastError() !== null) {
            throw new RuntimeException("Redis has refused $command: " . $this->redis->getLastError());
        }
        return $reply;
    }

    /**
     * Does the event remove a range of keys in which some may begin with the prefix?
     *
     * @param array<string, string> $event
     */
    private static function purgesTags(array $event): bool
    {
        $range = $event['template'] ?? $event['pattern'] ?? '';
        $literalStart = substr($range, 0, strcspn($range, '{*?[\\'));
        return in_array($event['op'], ['truncate', 'invalidate_pattern'], true)
            && str_starts_with(self::PREFIX, substr($literalStart, 0, strlen(self::PREFIX)));
    }

    /**
     * @param list<mixed> $pairs are names and values in turn.
     * @return array<string, mixed>
     */
    private static function fieldsOf(array $pairs): array
    {
        return array_column(array_chunk($pairs, 2), 1, 0);
    }

    // A position is two numbers with a dash between them, which sort as those of a version do.
    private static function isAfter(string $position, string $other): bool
    {
        return version_compare($position, $other, '>');
    }

    // In milliseconds, on a clock that never goes back.
    private static function now(): float
    {
        return hrtime(true) / 1e6;
    }
}
