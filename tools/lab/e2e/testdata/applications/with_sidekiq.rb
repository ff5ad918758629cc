# Usage: "ruby with_sidekiq.rb" adds jobs until it is killed; "sidekiq -r ./with_sidekiq.rb" runs them.
# applications_test.go describes the environment.

require "sidekiq"

Redis.silence_deprecations = true

name, password = ENV.values_at("NAME", "PASSWORD")
redis = {
  url: "rediss://#{name}/0", username: name, password: password, ssl_params: { ca_file: ENV["CA"] },
  sentinels: ENV["SENTINELS"].split.map { |port| { host: "127.0.0.1", port: port.to_i, username: name, password: password } },
}
Sidekiq.configure_server { |config| config.redis = redis }
Sidekiq.configure_client { |config| config.redis = redis }

def record(event, number)
  File.write(ENV["LEDGER"], "#{event} #{number}\n", mode: "a")
end

class RecordJob
  include Sidekiq::Worker

  def perform(number)
    record("ran", number)
  end
end

unless Sidekiq.server?
  (1..).each do |number|
    sleep 0.5
    RecordJob.perform_async(number)
    record("added", number)
  rescue Redis::BaseError => e
    warn e.inspect
  end
end
