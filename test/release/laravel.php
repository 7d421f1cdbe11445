<?php

// For the stores from 1.5 on: laravel.php CONTRIB REDIS-SOCKET NAMESPACE.  Prints a value, and what is then cached.
[, $contrib, $socket, $namespace] = $argv;
foreach (['Cache', 'Container', 'Database', 'Redis'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}
require "$contrib/laravel/MlcacheRepository.php";

$manager = new Illuminate\Database\Capsule\Manager();
$manager->addConnection(['driver' => 'pgsql', 'database' => 'postgres']);
$db = $manager->getConnection();
$servers = ['default' => ['host' => $socket, 'port' => 0]];
$redis = new Illuminate\Redis\RedisManager($manager->getContainer(), 'phpredis', $servers);
$store = new Illuminate\Cache\RedisStore($redis);
$cache = new App\Cache\MlcacheRepository($store, $db, $namespace, ['/^product:laravel:(\d+)$/D']);
$value = $cache->remember('product:laravel:1', 3600, fn (): int => $db->table('article')->value('n'));
echo $value, ' ', $cache->get('product:laravel:1'), "\n";
