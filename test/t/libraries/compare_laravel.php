<?php

// Caches each booking as a model and as a summary.  With arguments it runs contrib/'s command.
// phpcs:disable PSR1
$store = require __DIR__ . '/laravel_setup.php';
require_once 'Illuminate/Console/autoload.php';
require __DIR__ . '/../../../contrib/laravel/MlcacheCompare.php';

class Booking extends Illuminate\Database\Eloquent\Model
{
    protected $hidden = ['code'];
}

class Member extends Illuminate\Database\Eloquent\Model
{
    public function booking(): Illuminate\Database\Eloquent\Relations\BelongsTo
    {
        return $this->belongsTo(Booking::class);
    }
}

// Gives another text each time, as an encrypted field does.
class Sealed implements JsonSerializable
{
    public function jsonSerialize(): string
    {
        return bin2hex(random_bytes(4));
    }
}

$database = new Illuminate\Database\Capsule\Manager();
$database->addConnection(['driver' => 'pgsql', 'database' => 'postgres']);
$database->bootEloquent();
$app = $database->getContainer();
$app['db'] = $database->getDatabaseManager();
$app['config']['cache.stores.redis'] = ['driver' => 'redis', 'prefix' => 'laravel_cache'];
$app['redis'] = $store->getRedis();
$app['cache'] = new Illuminate\Cache\CacheManager($app);

if ($argc > 1) {
    $command = new App\Console\Commands\MlcacheCompare();
    $command->setLaravel($app);
    $output = new Symfony\Component\Console\Output\ConsoleOutput();
    exit($command->run(new Symfony\Component\Console\Input\ArgvInput(), $output));
}
$store->forever('joined:3', Member::with('booking')->find(3));
$store->forever('joined:4', Member::find(4));
foreach (Booking::all() as $each) {
    $store->forever("booking:$each->id", ['booking' => $each]);
    $store->forever("sealed:$each->id", ['booking' => $each, 'phone' => new Sealed()]);
    $store->forever("summary:$each->id", ['guest' => "Dear $each->guest", 'fare' => $each->fare]);
}
