<?php

// symfony.php VALUE KEY...: gets each key from Symfony's own cache, and prints what it gets.
require 'Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisAdapter;

$cache = new RedisAdapter(RedisAdapter::createConnection(getenv('REDIS_URL')), 'pool');
$get = fn (string $key): string => $cache->get($key, fn (): string => $argv[1]);
echo implode(' ', array_map($get, array_slice($argv, 2))), "\n";
