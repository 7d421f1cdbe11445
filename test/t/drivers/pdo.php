<?php
// pdo.php prepared|emulated STATEMENT...: for test/t/323_results_drivers.pl.
$connection = new PDO('pgsql:', null, null, [PDO::ATTR_EMULATE_PREPARES => $argv[1] === 'emulated']);
foreach (array_slice($argv, 2) as $sql) {
    $statement = $prepared[$sql] ??= $connection->prepare(str_replace('$1', '?', $sql));
    for ($run = 1; $run <= 12; $run++) {
        $statement->execute([$run % 3]);
        echo $statement->rowCount(), "\n";
        foreach ($statement->fetchAll(PDO::FETCH_ASSOC) as $row) {
            var_export(array_map(fn($value) => is_resource($value) ? stream_get_contents($value) : $value, $row));
        }
    }
}
