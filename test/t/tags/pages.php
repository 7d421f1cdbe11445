<?php

// The pages of the application, for Laravel and Symfony.  pages.js has the same, and describes the modes.

function showPages(string $mode, callable $remember): void
{
    $database = new PDO('pgsql:dbname=postgres', options: [PDO::ATTR_ERRMODE => PDO::ERRMODE_EXCEPTION]);
    $pages = json_decode(getenv('PAGES'), true);
    $seen = ['values' => [], 'twin' => [], 'loaded' => []];
    do {
        foreach (array_keys($pages) as $name) {
            $compute = fn (): string => (string) $database->query($pages[$name]['query'])->fetchColumn();
            $load = function () use ($compute, $name, $mode, &$seen): string {
                $seen['loaded'][$name] = true;
                return $mode === 'late' ? 'old' : $compute();
            };
            $seen['values'][$name] = $remember($name, $pages[$name]['tags'], $load);
            $seen['twin'][$name] = $mode === 'read' ? $compute() : null;
        }
    } while ($mode === 'browse');
    echo json_encode($seen, JSON_FORCE_OBJECT);
}
