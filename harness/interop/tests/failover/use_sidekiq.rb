# Sidekiq, with Sentinel settings. The job and the producer loop mirror jobs.py.
require "sidekiq"

Redis.silence_deprecations = true
sentinels = ENV.fetch("SENTINEL_PORTS").split.map { |port| { host: "127.0.0.1", port: port.to_i } }
settings = { url: "redis://mymaster", sentinels: sentinels, role: :master }
Sidekiq.configure_client { |config| config.redis = settings }
Sidekiq.configure_server { |config| config.redis = settings }

def record(journal, job)
  File.write(journal, "#{job}\n", mode: "a")
end

class Job
  include Sidekiq::Worker

  def perform(job)
    sleep 0.02
    record("completed", job)
  end
end

unless Sidekiq.server?
  backlog = ENV.fetch("BACKLOG").to_i
  (0..).each do |number|
    sleep 0.005 while File.readlines("acknowledged").size - File.readlines("completed").size >= backlog
    break if File.exist?("stop")

    job = format("job-%06d", number)
    Job.perform_async(job)
    record("acknowledged", job)
  rescue Redis::BaseError => error
    warn error.full_message
    record("unknown", job)
    sleep 0.1
  end
end
