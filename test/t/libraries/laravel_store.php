<?php

// laravel_store.php NAME...: puts the cache of contrib/ through its cases, and prints a line for each.
$store = require __DIR__ . '/laravel_setup.php';
require __DIR__ . '/../../../contrib/laravel/MlcacheRepository.php';

$show = function (string $case, mixed ...$values): void {
    echo "$case: ", implode(' ', array_map(fn ($value) => trim(json_encode($value), '"'), $values)), "\n";
};

$manager = new Illuminate\Database\Capsule\Manager(Illuminate\Container\Container::getInstance());
$manager->getContainer()->instance('db', $manager->getDatabaseManager());
$manager->addConnection(['driver' => 'pgsql', 'database' => 'postgres',
    'read' => ['port' => getenv('REPLICA_PORT')], 'write' => ['port' => getenv('PGPORT')]]);
$db = $manager->getConnection();
$events = new Illuminate\Events\Dispatcher();
Illuminate\Container\Container::getInstance()->instance('events', $events);
$cache = new App\Cache\MlcacheRepository($store, $db, 'shop', ['~^(?:exact|mail)/(.*)$~sD']);
$writer = new PDO('pgsql:');
$change = function (string $body) use ($writer): void {
    $writer->prepare('UPDATE page SET body = ?')->execute([$body]);
    $writer->query('SELECT mlcache.wait_applied(mlcache.last_commit_version(), NULL)');
};

foreach (array_slice($argv, 1) as $name) {
    $key = "exact/$name";
    $load = fn () => $db->table('page')->where('name', $name)->first();
    $change('old');
    $slow = $cache->remember($key, 3600, fn () => tap($load(), fn () => $change('new')));
    $show('race', $slow->body, $cache->remember($key, 3600, $load)->body);
    $show('hit', $cache->remember($key, 3600, fn () => 1 / 0)->body, $cache->many([$key])[$key]->body);
}

$manager->addConnection($manager->getContainer()['config']['database.connections']['default'], 'named');
$cache->forget($key);
$cache->remember($key, 3600, fn () => tap($db, fn () => $db->reconnect())->table('page')->value('body'));
$cache->has($key) && throw new LogicException("a replica's row is cached after a reconnect");
$manager->getDatabaseManager()->purge('named');
$cache->remember($key, 3600, fn () => $manager->getConnection('named')->table('page')->value('body'));
$cache->get($key) === 'new' || throw new LogicException('a new connection has not read the primary');

$loaded = fn () => 'loaded';
$show('write', $cache->put($key, 'written', 3600), $cache->has($key));
$show('transaction', $db->transaction(fn () => $cache->remember($key, 3600, fn () => 'own')), $cache->has($key));
try {
    $cache->remember($key, 3600, fn () => 1 / 0);
} catch (DivisionByZeroError) {
    $show('after an error', $cache->rememberForever($key, $loaded), $cache->has($key));
}
$show('delete', $cache->forget($key), $cache->has($key));
$writer->prepare('SELECT mlcache.get(?)')->execute(["laravel_database_laravel_cache:$key"]);
$show('after SQL', $cache->remember($key, 3600, $loaded), $cache->has($key));
$cache->forget($key);
$show('overdue', $cache->remember($key, 3600, function () use ($store, $key): string {
    [$redis, $guard] = [$store->connection(), "mlc:{laravel_database_laravel_cache:$key}"];
    $redis->executeRaw(['SET', $guard, preg_replace('/\|\d{13}\|/', '|1|', $redis->executeRaw(['GET', $guard]))]);
    return 'loaded';
}), $cache->has($key));
$show('citext', $cache->remember('mail/Ann', 3600, $loaded), $cache->has('mail/Ann'));
$cache->put('other', 'written', 3600);
$show('other', $cache->remember('other', 3600, $loaded));

$client = $store->connection()->client();
$client->setOption(Redis::OPT_COMPRESSION, Redis::COMPRESSION_LZF);
$cache->putMany(['other' => 'written', 'exact/none' => 'written'], 3600);
$show('batch', ...array_values(array_filter($cache->many(['other', 'exact/none', $key]))));
$heard = new ArrayObject();
$events->listen(Illuminate\Cache\Events\CacheMissed::class, fn () => $heard->append(false));
$events->listen(Illuminate\Cache\Events\CacheHit::class, fn () => $heard->append(true));
$cache->forget($key);
$cache->remember($key, 60, fn () => str_repeat('x', 9000));
$cache->remember($key, 60, fn () => 1 / 0);
$show('events', ...$heard);
$show('compressed, with a ttl', $client->strlen("laravel_cache:$key") < 1000, $client->ttl("laravel_cache:$key") > 0);
$show('increment', $cache->increment($key), $cache->increment('counter'));
$misspelled = new App\Cache\MlcacheRepository($store, $db, 'shpo', ['~^exact/(.*)$~sD']);
$show('wrong namespace', $misspelled->remember('exact/none', 60, $loaded));
