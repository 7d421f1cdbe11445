<?php

// A Laravel application's artisan, with the command "pages".  The test writes the directory config.
// phpcs:disable PSR1
require 'Illuminate/autoload.php';
require __DIR__ . '/pages.php';
spl_autoload_register(function (string $class): void {
    if (str_starts_with($class, 'App\\')) {
        require __DIR__ . '/app/' . strtr(substr($class, 4), '\\', '/') . '.php';
    }
});

use Illuminate\Support\Facades\Artisan;
use Illuminate\Support\Facades\Cache;

class Kernel extends Illuminate\Foundation\Console\Kernel
{
    protected function commands()
    {
        $this->load(__DIR__ . '/app/Console/Commands');
        Artisan::command('pages {mode}', fn (string $mode) => showPages(
            $mode,
            fn (string $key, array $tags, Closure $load) => Cache::tags($tags)->remember($key, 3600, $load)
        ));
    }
}

$app = new Illuminate\Foundation\Application(__DIR__);
$app->singleton(Illuminate\Contracts\Console\Kernel::class, Kernel::class);
$app->singleton(Illuminate\Contracts\Debug\ExceptionHandler::class, Illuminate\Foundation\Exceptions\Handler::class);
exit($app->make(Illuminate\Contracts\Console\Kernel::class)->handle(
    new Symfony\Component\Console\Input\ArgvInput(),
    new Symfony\Component\Console\Output\ConsoleOutput()
));
