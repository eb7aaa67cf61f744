-- A script for wrk, which prints its figures as JSON. The arguments are the body of a POST, and the largest KEY in it.
function init(arguments)
  if not arguments[1] then return end
  wrk.method = "POST"
  wrk.headers["Content-Type"] = "application/json"
  wrk.body = arguments[1]
  if not wrk.body:find("KEY") then return end

  -- The requests are built beforehand, because wrk shares the processors with the server.
  local requests = {}
  for key = 1, tonumber(arguments[2]) do
    requests[key] = wrk.format(nil, nil, nil, (wrk.body:gsub("KEY", key)))
  end
  function request() return requests[math.random(#requests)] end
end

function done(summary, latency)
  local errors = summary.errors
  print(string.format(
    '{"requests": %d, "rate": %f, "milliseconds": %f, "errors": %d}',
    summary.requests,
    summary.requests / summary.duration * 1e6,
    latency:percentile(50) / 1e3,
    errors.connect + errors.read + errors.write + errors.status + errors.timeout
  ))
end
