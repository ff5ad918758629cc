<?php

// Predis gives Sentinel 0.1 s by default, which a TLS handshake on a busy machine exceeds.
$connection = fn (int $database): array => [
    ...array_map(fn (string $port): string => "tls://127.0.0.1:$port?timeout=5", explode(' ', getenv('SENTINELS'))),
    'options' => [
        'replication' => 'sentinel',
        'service' => getenv('NAME'),
        'parameters' => [
            'scheme' => 'tls',
            'ssl' => ['cafile' => getenv('CA')],
            'password' => getenv('PASSWORD'),
            'database' => $database,
        ],
    ],
];

return ['redis' => ['client' => 'predis', 'default' => $connection(0), 'cache' => $connection(1)]];
