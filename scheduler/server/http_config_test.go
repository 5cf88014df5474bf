package server_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/server"
)

func TestConfigIsSetAndLasts(t *testing.T) {
	r := newRig(t)
	for _, c := range []struct{ path, body, want string }{
		{"/config", `{"leader-schedule-limit":8}`, "The config is updated."},
		{
			"/config", `{"schedule.max-store-down-time":"1h","replication.location-labels":"zone,host"}`,
			"The config is updated.",
		},
		{"/config/schedule", `{"enable-joint-consensus":"false","low-space-ratio":0.9}`, "The schedule config is updated."},
		// With the byte-order mark of an editor.
		{"/config/schedule", "\ufeff" + `{"low-space-ratio":0.9}`, "The schedule config is updated."},
		{
			"/config/replicate", `{"max-replicas":5,"isolation-level":"zone","enable-placement-rules":"true"}`,
			"The replication config is updated.",
		},
		{"/config/replicate", `{"location-labels":["zone","rack"]}`, "The replication config is updated."},
		{"/config/replication-mode", `{"replication-mode":"majority"}`, "The replication mode config is updated."},
	} {
		r.does("POST", c.path, c.body, c.want)
	}
	for range 2 {
		schedule, replicate := shows[object](r, "/config/schedule"), shows[object](r, "/config/replicate")
		require.InDelta(t, 8, schedule["leader-schedule-limit"], 0)
		require.Equal(t, "1h0m0s", schedule["max-store-down-time"])
		require.Equal(t, "false", schedule["enable-joint-consensus"])
		require.InDelta(t, 0.9, schedule["low-space-ratio"], 0)
		require.NotContains(t, schedule, "max-replicas")
		require.Equal(t, object{
			"max-replicas": 5.0, "location-labels": "zone,rack", "isolation-level": "zone", "strictly-match-label": "false",
			"enable-placement-rules": "true", "enable-placement-rules-cache": "false",
		}, replicate)
		all := shows[object](r, "/config")
		require.Equal(t, schedule, all["schedule"])
		require.Equal(t, replicate, all["replication"])
		require.InDelta(t, 5, shows[object](r, "/cluster")["max_peer_count"], 0)
		r.restart()
	}
	require.InDelta(t, 3, shows[object](r, "/config/default")["replication"].(object)["max-replicas"], 0)
}

// A program may write back a configuration that it has read, with or without a change.
func TestConfigTakesWhatItShows(t *testing.T) {
	r := newRig(t)
	answers := map[string]string{
		"/config/schedule": "The schedule config is updated.", "/config/replicate": "The replication config is updated.",
		"/config/replication-mode": "The replication mode config is updated.", "/config/rules": "Update rules successfully.",
		"/config/placement-rule": "Update rules and groups successfully.",
	}
	before := shows[object](r, "/config")
	for path, answer := range answers {
		_, body := r.ask("GET", path, "")
		r.does("POST", path, body, answer)
	}
	require.Equal(t, before, shows[object](r, "/config"))
	r.does("POST", "/config", `{"max-replicas":5}`, "The config is updated.") // the default rule is still the default
	require.InDelta(t, 5, shows[object](r, "/config/rule/pd/default")["count"], 0)

	cfg := shows[object](r, "/config/schedule")
	cfg["default-store-limit"] = object{"add-peer": 30.0, "remove-peer": 15.0}
	cfg["store-limit-remove-peer"] = 40.0
	body, err := json.Marshal(cfg)
	require.NoError(t, err)
	r.does("POST", "/config/schedule", string(body), answers["/config/schedule"])
	require.Equal(t, object{"add-peer": 30.0, "remove-peer": 40.0},
		shows[object](r, "/config/schedule")["default-store-limit"])
}

func TestConfigSaysWhatIsAllowed(t *testing.T) {
	r := newRig(t)
	before := shows[object](r, "/config")
	for _, c := range []struct{ path, body, part string }{
		{"/config", `{"leader-schedule-limits":8}`, "config item leader-schedule-limits not found; there are enable-"},
		{"/config", `{"pd-server.leader-schedule-limit":8}`, "pd-server.leader-schedule-limit not found"},
		{"/config", `{"replication.leader-schedule-limit":8}`, "replication.leader-schedule-limit not found"},
		{"/config", `{"leader-schedule-limit":-1}`, "must not be negative"},
		{"/config", `{"leader-schedule-limit":"many"}`, `leader-schedule-limit cannot be "many"; it must be a whole number`},
		{"/config", `{"leader-schedule-limit":1.5}`, `leader-schedule-limit cannot be "1.5"; it must be a whole number`},
		{"/config", `{"enable-joint-consensus":1}`, `enable-joint-consensus cannot be "1"; it must be true or false`},
		{"/config", `{"low-space-ratio":"most"}`, `low-space-ratio cannot be "most"; it must be a number`},
		{"/config", `{"location-labels":"zone,zone"}`, `"zone" is named twice`},
		{"/config", `{"location-labels":["a b","zone"]}`, `"a b" cannot be the name of a store's label`},
		{"/config", `{"leader-schedule-limit":{}}`, "must be a string, a number, true or false"},
		{"/config", `{"max-replicas":99}`, "must lie between 1 and 15"},
		{"/config", `{"max-store-down-time":5}`, "a duration with its unit, such as 30m"},
		{"/config", `{"low-space-ratio":2,"leader-schedule-limit":8}`, "must lie between 0 and 1"},
		{"/config", `{}`, "no config item is given"},
		{"/config", `nothing`, "not the JSON"},
		{"/config?ttlSecond=5", `{"leader-schedule-limit":8}`, "limited time"},
		{"/config/schedule", `{"max-replicas":5}`, "max-replicas not found; there are"},
		{"/config/schedule", `{"default-store-limit":5}`, "default-store-limit must have the form"},
		{"/config/schedule", `{"default-store-limit":{"add":5}}`, "default-store-limit has no add; it has add-peer"},
		{"/config/schedule", `{"default-store-limit":{"add-peer":-5}}`, "both must be above 0"},
		{"/config/replicate", `{"enable-placement-rules":"false"}`, "can only be true"},
		{"/config/replicate", `{"isolation-level":"site"}`, "must be one of the location-labels"},
		{"/config/replication-mode", `{"replication-mode":"dr-auto-sync"}`, "the only replication-mode is majority"},
	} {
		r.declines("POST", c.path, c.body, 400, c.part)
	}
	r.declines("POST", "/config", `{"a":"`+strings.Repeat("x", 5<<20)+`"}`, 413, "must not be larger than")
	require.Equal(t, before, shows[object](r, "/config"))
}

func TestLogLevelAsAConfigItem(t *testing.T) {
	logger, _ := logTo(t)
	r := newRig(t, func(c *server.Config) { c.Logger, c.LogLevel = logger.Logger, logger.Level })
	r.does("POST", "/config", `{"log.level":"error"}`, "The config is updated.")
	require.Equal(t, "error", logger.Level.Name())
	require.Equal(t, object{"level": "error"}, shows[object](r, "/config")["log"])
	r.declines("POST", "/config", `{"log.level":"loud"}`, 400, "none of debug")
}
