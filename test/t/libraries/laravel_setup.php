<?php

// Returns Laravel's Redis store, with the prefixes of a new application.
foreach (['Cache', 'Container', 'Database', 'Events', 'Redis'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}
$redis = new Illuminate\Redis\RedisManager(new Illuminate\Container\Container(), 'phpredis', [
    'options' => ['prefix' => 'laravel_database_'], 'default' => ['url' => getenv('REDIS_URL')]]);
return new Illuminate\Cache\RedisStore($redis, 'laravel_cache');
