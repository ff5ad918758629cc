<?php
// Usage: php burst_laravel.php add|work. queues_burst_test.go describes the jobs.

declare(strict_types=1);

use Illuminate\Contracts;
use Illuminate\Foundation;
use Illuminate\Support\Facades\Queue;

require 'Illuminate/autoload.php';
require 'Predis/Autoloader.php';
Predis\Autoloader::register();

class BurstJob implements Contracts\Queue\ShouldQueue
{
    use Illuminate\Queue\InteractsWithQueue;

    public string $text;

    public function __construct(public int $number)
    {
        $this->text = bin2hex(random_bytes($this->size() / 2));
    }

    public function handle(): void
    {
        $fails = strlen($this->text) !== $this->size() || $this->isLarge() && $this->attempts() === 1;
        file_put_contents(getenv('LEDGER'), ($fails ? 'failed' : 'ran')." $this->number\n", FILE_APPEND);
        throw_if($fails, 'not yet');
    }

    public function isLarge(): bool
    {
        return $this->number <= (int) getenv('LARGE');
    }

    private function size(): int
    {
        return $this->isLarge() ? 1000000 : 1000;
    }
}

@mkdir(__DIR__.'/laravel/bootstrap/cache', recursive: true);
$app = new Foundation\Application(__DIR__.'/laravel');
$app->singleton(Contracts\Console\Kernel::class, Foundation\Console\Kernel::class);
$app->singleton(Contracts\Debug\ExceptionHandler::class, Foundation\Exceptions\Handler::class);
$app->afterBootstrapping(Foundation\Bootstrap\LoadConfiguration::class, function (): void {
    $redis = ['host' => '127.0.0.1', 'port' => getenv('PORT')];
    config(['database.redis.default' => $redis, 'cache.default' => 'null', 'queue.connections.redis.retry_after' => 90]);
    config(['cache.stores.null.driver' => 'null']);
});
$kernel = $app->make(Contracts\Console\Kernel::class);
$kernel->bootstrap();

if ($argv[1] === 'work') {
    exit($kernel->call('queue:work', ['--tries' => 3, '--backoff' => 1, '--sleep' => 0, '--memory' => 1024, '--quiet' => true]));
}
$due = new DateTime();
foreach (range(1, (int) getenv('JOBS')) as $number) {
    $job = new BurstJob($number);
    $job->isLarge() ? Queue::push($job) : Queue::later($due, $job);
}
