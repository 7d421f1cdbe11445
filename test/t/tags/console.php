<?php

// A Symfony application's bin/console, with the command "pages".  The test writes the directory config.
// phpcs:disable PSR1
foreach (['Bundle/FrameworkBundle', 'Component/Console', 'Component/Yaml'] as $part) {
    require "Symfony/$part/autoload.php";
}
require 'Composer/InstalledVersions.php';
// Debian's autoloader cannot find this class of Symfony 6.1 and later, whose name is no letter.
if ($wrapper = stream_resolve_include_path('Symfony/Component/Cache/Traits/ValueWrapper.php')) {
    require_once $wrapper;
}
require __DIR__ . '/../pages.php';
spl_autoload_register(function (string $class): void {
    if (str_starts_with($class, 'App\\')) {
        require __DIR__ . '/../src/' . strtr(substr($class, 4), '\\', '/') . '.php';
    }
});

use Symfony\Bundle\FrameworkBundle\Console\Application;
use Symfony\Contracts\Cache\ItemInterface;

class Kernel extends Symfony\Component\HttpKernel\Kernel
{
    use Symfony\Bundle\FrameworkBundle\Kernel\MicroKernelTrait;
}

$kernel = new Kernel('prod', false);
if ($argv[1] !== 'pages') {
    exit((new Application($kernel))->run());
}
$kernel->boot();
$pool = $kernel->getContainer()->get('shop.cache');
showPages($argv[2], fn (string $key, array $tags, Closure $load) => $pool->get(
    $key,
    function (ItemInterface $item) use ($tags, $load): string {
        $item->tag($tags);
        return $load();
    }
));
