<?php

// Compares the values in Laravel's Redis cache with their rows.  It needs phpredis.  See docs/audit.md.
// Copy this file into app/Console/Commands, and run
//
//   php artisan mlcache:compare products 'laravel-database-laravel-cache-product.{id}'
//
// With --decode instead, it is the decoder of "mlcache-sidecar compare", and needs no mlcache.

namespace App\Console\Commands;

use DateTimeInterface;
use Illuminate\Cache\RedisStore;
use Illuminate\Console\Command;
use Illuminate\Database\Connection;
use Illuminate\Database\Eloquent\Model;
use Illuminate\Support\Collection;
use Illuminate\Support\LazyCollection;
use InvalidArgumentException;
use Throwable;

class MlcacheCompare extends Command
{
    private const BATCH = 2000; // keys that vote together
    private const MOST_BYTES = 65536; // of one value, so that a batch fits into a jsonb
    private const MOST_LEVELS = 16;
    private const COMPARE = 'SELECT key, class, field, equal, compared FROM mlcache.compare(?, ?, ?)';

    protected $signature = 'mlcache:compare {table?} {template?} {--decode} {--store=redis}';
    protected $description = 'Print the cached keys of a template whose values differ from their rows';

    private RedisStore $store;
    private string $totals;

    public function handle(): void
    {
        $this->store = $this->laravel['cache']->store($this->option('store'))->getStore();
        try {
            $this->store->connection()->executeRaw(['CLIENT', 'NO-TOUCH', 'ON']);
        } catch (Throwable) {
            // An ACL or a Redis before 7.2 refuses, and counts keys as used.
        }
        if ($this->option('decode')) {
            $this->answer();
        } elseif ($this->argument('template') === null) {
            throw new InvalidArgumentException('Name a table and a template, or --decode.');
        } else {
            $this->compareAll();
        }
    }

    // Answers each line of the input, which names keys, with their values.
    private function answer(): void
    {
        while (($line = fgets(STDIN)) !== false) {
            $copies = $this->read(json_decode($line, flags: JSON_THROW_ON_ERROR)->keys);
            fwrite(STDOUT, "\n" . json_encode(['copies' => (object) $copies]) . "\n");
        }
    }

    private function compareAll(): void
    {
        $this->look([]); // A mistake must fail without values, since errors get logged with their statement.
        $total = 0;
        foreach (LazyCollection::make(fn () => yield from $this->keys())->chunk(self::BATCH) as $batch) {
            $keys = $batch->all();
            if ($found = $this->look($keys)) {
                sleep(1); // A deletion may be on its way.
                $this->output->writeln(array_intersect_key($this->look($keys), $found), $this->output::OUTPUT_RAW);
            }
            fprintf(STDERR, "%s\n%d keys read\n", $this->totals, $total += count($keys));
        }
        if ($total === 0) {
            fwrite(STDERR, "No key matches. The template needs the prefix that keys have in Redis.\n");
        }
    }

    private function keys(): iterable
    {
        $glob = preg_replace('/\{.*\}|[\\\\[]/', '*', $this->argument('template'));
        $cursor = '0';
        do {
            [$cursor, $keys] = $this->store->connection()->executeRaw(['SCAN', $cursor, 'MATCH', $glob, 'COUNT', 1000]);
            foreach ($keys as $key) {
                if (preg_match('/^[^\x00]*$/u', $key)) {
                    yield $key;
                }
            }
        } while ($cursor !== '0');
    }

    // A model gives its columns as it has loaded them, without casts and accessors.
    // Its loaded relations are only named, so that compare() sees that it ignores some rows.
    private function plain(mixed $value, int $level = 0): mixed
    {
        return match (true) {
            $level > self::MOST_LEVELS => [],
            $value instanceof Model => array_filter($value->getAttributes(), fn ($field) => !is_resource($field))
                + array_filter(['(relations)' => array_keys($value->getRelations())]),
            $value instanceof DateTimeInterface => $value->format('Y-m-d\TH:i:s.uP'),
            $value instanceof Collection => $this->plain($value->all(), $level + 1),
            is_array($value) => array_map(fn ($inner) => $this->plain($inner, $level + 1), $value),
            default => $value,
        };
    }

    // Returns the JSON of each value that is still cached, or null if it cannot be handed over.
    private function read(array $keys): array
    {
        $prefix = $this->store->connection()->_prefix($this->store->getPrefix());
        $copies = [];
        foreach ($keys as $key) {
            try {
                $value = str_starts_with($key, $prefix) ? $this->store->get(substr($key, strlen($prefix))) : null;
                if ($value !== null) {
                    $json = json_encode($this->plain($value), JSON_THROW_ON_ERROR | JSON_UNESCAPED_UNICODE);
                    $copies[$key] = strlen($json) <= self::MOST_BYTES ? $json : null;
                }
            } catch (Throwable $error) {
                fprintf(STDERR, "a value was not decoded: %s\n", $error::class);
                $copies[$key] = null;
            }
        }
        return $copies;
    }

    // PDO drops the notice with the totals.  Behind a pooler, the transaction keeps us in one session.
    private function compare(array $arguments): array
    {
        return $this->laravel['db']->transaction(function (Connection $database) use ($arguments): array {
            $rows = $database->select(self::COMPARE, $arguments);
            $this->totals = $database->selectOne('SELECT mlcache.last_comparison() AS totals')->totals;
            return $rows;
        });
    }

    // Returns a line for each finding, by its key, field and stored bytes.
    // The JSON would not do, since an object may give another each time.
    private function look(array $keys): array
    {
        $stored = [];
        foreach ($keys as $key) {
            $stored[$key] = md5((string) $this->store->connection()->executeRaw(['GET', $key]));
        }
        $copies = $this->read($keys);
        $arguments = [$this->argument('table'), $this->argument('template'), json_encode((object) $copies)];
        $lines = [];
        foreach ($this->compare($arguments) as $row) {
            $lines[serialize([$row->key, $row->field, $stored[$row->key]])] = rtrim(implode(' ', (array) $row));
        }
        return $lines;
    }
}
