-- Counts a request against all rates of a limit, or against none if it exceeds one (GCRA, as in limits.rs).
--
-- KEYS[1] is the sorted set of a namespace. The score of a counter is the time at which its burst is replenished.
-- ARGV has the name of the counter, the interval and the tolerance of each rate. Times are microseconds.
-- Returns 1 if the request is admitted and 0 otherwise, followed by how far the client is ahead of each rate.
local COUNTERS_MAX = 100000

local key = KEYS[1]
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local rates = #ARGV / 3

local reply = {1}
for n = 1, rates do
  local debt = math.max((redis.call('ZSCORE', key, ARGV[3 * n - 2]) or 0) - now, 0)
  if debt > tonumber(ARGV[3 * n]) then reply[1] = 0 end
  reply[n + 1] = debt
end
if reply[1] == 0 then return reply end

for n = 1, rates do
  reply[n + 1] = reply[n + 1] + ARGV[3 * n - 1]
  redis.call('ZADD', key, string.format('%.0f', now + reply[n + 1]), ARGV[3 * n - 2])
end

-- Remove more counters than were added: expired ones, or the lightest clients if the namespace has too many.
for _ = 0, rates do
  local first = redis.call('ZRANGE', key, 0, 0, 'WITHSCORES')[2]
  if not first or (tonumber(first) > now and redis.call('ZCARD', key) <= COUNTERS_MAX) then break end
  redis.call('ZPOPMIN', key)
end
local last = redis.call('ZRANGE', key, -1, -1, 'WITHSCORES')[2]
if last then redis.call('PEXPIRE', key, string.format('%.0f', (last - now) / 1000 + 1000)) end
return reply
