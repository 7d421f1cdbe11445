<?php

// laravel.php VALUE KEY...: remembers each key in Laravel's own cache, and prints what it gets.
$store = require __DIR__ . '/laravel_setup.php';
$cache = new Illuminate\Cache\Repository($store);
echo implode(' ', array_map(fn ($key) => $cache->remember($key, 3600, fn () => $argv[1]), array_slice($argv, 2))), "\n";
