<?php

// Invalidates a tag of a Symfony pool whenever mlcache names it.  It needs phpredis.  See docs/tags.md.
// Copy this file into src/Command, and MlcacheTagWorker.php into src/Cache.  Give the service its
// two arguments, and run
//
//   bin/console mlcache:tags NAME

namespace App\Command;

use App\Cache\MlcacheTagWorker;
use Closure;
use Redis;
use RuntimeException;
use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;
use Symfony\Component\Cache\Adapter\TagAwareAdapterInterface;
use Symfony\Component\Console\Attribute\AsCommand;
use Symfony\Component\Console\Command\Command;
use Symfony\Component\Console\Input\InputArgument;
use Symfony\Component\Console\Input\InputInterface;
use Symfony\Component\Console\Input\InputOption;
use Symfony\Component\Console\Output\OutputInterface;
use Symfony\Contracts\Cache\ItemInterface;

#[AsCommand(name: 'mlcache:tags', description: 'Invalidate the cache tags of the rows that change')]
class MlcacheTagsCommand extends Command
{
    /** @param string $eventsDsn names the Redis database that has mlcache's events. */
    public function __construct(private TagAwareAdapterInterface $pool, private string $eventsDsn)
    {
        parent::__construct();
    }

    protected function configure(): void
    {
        $this->addArgument(
            'name',
            InputArgument::REQUIRED,
            'A name for the pool, under which the worker stores its position'
        );
        $this->addOption(
            'delays',
            null,
            InputOption::VALUE_REQUIRED,
            'The milliseconds after which a tag is invalidated again',
            MlcacheTagWorker::DELAYS
        );
    }

    protected function execute(InputInterface $input, OutputInterface $output): int
    {
        (new MlcacheTagWorker(
            RedisAdapter::createConnection($this->eventsDsn, ['class' => Redis::class]),
            $input->getArgument('name'),
            $input->getOption('delays'),
            fn (array $tags) => $this->invalidate($tags),
            fn () => $this->clear(),
            fn (string $message) => $output->writeln($message)
        ))->run();
        return Command::FAILURE;
    }

    /** @param list<string> $tags */
    private function invalidate(array $tags): void
    {
        // A row can give a tag that Symfony refuses.  No entry has such a tag, so it must not stop the others.
        $valid = array_filter($tags, fn (string $tag): bool =>
            $tag !== '' && strpbrk($tag, ItemInterface::RESERVED_CHARACTERS) === false);
        if ($valid !== [] && !$this->pool->invalidateTags(array_values($valid))) {
            throw new RuntimeException('Symfony could not invalidate the tags. Its log of the cache says why.');
        }
    }

    // The probe shows that the adapter which clears has the pool's namespace.
    private function clear(): void
    {
        $probe = 'mlcache-tags-probe.' . bin2hex(random_bytes(8));
        $this->pool->save($this->pool->getItem($probe)->set(true)->expiresAfter(3600));
        $adapter = $this->pool instanceof RedisTagAwareAdapter ? self::withLastingSets($this->pool) : $this->pool;
        if (!$adapter->clear() || $this->pool->hasItem($probe)) {
            throw new RuntimeException('Symfony could not clear the pool. Its log of the cache may say why.');
        }
    }

    /**
     * Returns an adapter for the same entries, whose clear() leaves the sets of their tags.
     *
     * The pool's own clear() scans for both.  An entry that is stored during that scan can lose
     * its sets, and then nothing can invalidate it any more.
     */
    private static function withLastingSets(RedisTagAwareAdapter $pool): RedisTagAwareAdapter
    {
        $readPrivate = fn (): array => [$this->redis, $this->namespace];
        [$redis, $namespace] = Closure::bind($readPrivate, $pool, RedisTagAwareAdapter::class)();

        return new class ($redis, $namespace) extends RedisTagAwareAdapter {
            protected function doDelete(array $ids): bool
            {
                // The byte around "tags" in the name of a set is 0 in Symfony 5, and 1 in newer versions.
                return parent::doDelete(array_values(preg_grep('/[\0\1]tags[\0\1]/', $ids, PREG_GREP_INVERT)));
            }
        };
    }
}
