<?php

return [
    'default' => 'redis',
    'connections' => ['redis' => ['driver' => 'redis', 'queue' => 'default', 'retry_after' => (int) (getenv('RETRY_AFTER') ?: 5), 'block_for' => 1]],
    'failed' => ['driver' => 'null'],
];
