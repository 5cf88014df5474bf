-- The requests of tools/bench/http.sh, for wrk: wrk -s http.lua URL -- WORKLOAD KEYS
-- etcd takes base64. Eight digits are the base64 of a key of six bytes, and Shoal's keys are six digits.
local value, value64 = string.rep("v", 128), string.rep("dnZ2", 42) .. "dnY="
local json = { ["Content-Type"] = "application/json" }
local function post(path, body, ...) return wrk.format("POST", path, json, string.format(body, ...)) end

local workloads = {
  ["shoal-get"] = function(k) return wrk.format("GET", string.format("/v1/keys/%06d", k)) end,
  ["shoal-put"] = function(k) return wrk.format("PUT", string.format("/v1/keys/%06d", k), {}, value) end,
  ["shoal-cas"] = function(k)
    return post("/v1/atomic", '{"checks":[{"key":"%06d","value":"%s"}],"ops":[{"op":"put","key":"%06d","value":"%s"}]}',
      k, value, k, value)
  end,
  ["shoal-add"] = function() return post("/v1/atomic", '{"ops":[{"op":"add","key":"counter","by":"1"}]}') end,
  ["etcd-get"] = function(k) return post("/v3/kv/range", '{"key":"%08d"}', k) end,
  ["etcd-put"] = function(k) return post("/v3/kv/put", '{"key":"%08d","value":"%s"}', k, value64) end,
  ["etcd-cas"] = function(k)
    return post("/v3/kv/txn", '{"compare":[{"key":"%08d","target":"VALUE","value":"%s"}],' ..
      '"success":[{"requestPut":{"key":"%08d","value":"%s"}}]}', k, value64, k, value64)
  end,
}

local workload, keys
function init(args) workload, keys = workloads[args[1]], tonumber(args[2]) end
function request() return workload(math.random(keys) - 1) end

function done(summary)
  local e = summary.errors
  io.write(string.format("result %.0f %d\n", summary.requests / summary.duration * 1e6,
    e.connect + e.read + e.write + e.status + e.timeout))
end
