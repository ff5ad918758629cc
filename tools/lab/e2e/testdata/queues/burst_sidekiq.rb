# Usage: ruby burst_sidekiq.rb add|work. queues_burst_test.go describes the jobs.

require "securerandom"
require "sidekiq"

exec("sidekiq", "-r", "./burst_sidekiq.rb") if ARGV == ["work"]

Redis.silence_deprecations = true
ENV["REDIS_URL"] = "redis://127.0.0.1:#{ENV["PORT"]}"
Sidekiq.options[:poll_interval_average] = 1
Sidekiq.logger.level = Logger::ERROR
LARGE = ENV["LARGE"].to_i

def size_of(number) = number <= LARGE ? 1_000_000 : 1000

class BurstJob
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(number, text)
    raise "wrong size" if text.size != size_of(number)

    fails = number <= LARGE && !File.read(ENV["LEDGER"]).include?("failed #{number}\n")
    File.write(ENV["LEDGER"], "#{fails ? "failed" : "ran"} #{number}\n", mode: "a")
    raise "not yet" if fails
  end
end

unless Sidekiq.server?
  due = Time.now.to_f
  (1..ENV["JOBS"].to_i).each_slice(100) do |numbers|
    args = numbers.map { |number| [number, SecureRandom.hex(size_of(number) / 2)] }
    Sidekiq::Client.push_bulk("class" => BurstJob, "args" => args, "at" => due)
  end
end
