package ctl

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// settingStores is a scheduler with two stores. Each store has a value of log.level, and refuses "loud".
func settingStores(t *testing.T) (pd string, levels [2]*string) {
	var stores []string
	for i := range levels {
		level := "info"
		levels[i] = &level
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				_, _ = fmt.Fprintf(w, `{"log":{"level":%q},"raftstore":{"raft-log-gc-count-limit":100000,"prevote":true}}`, level)
				return
			}
			text, err := io.ReadAll(r.Body)
			changed := map[string]*string{}
			if err != nil || json.Unmarshal(text, &changed) != nil || len(changed) != 1 {
				http.Error(w, "bad body", http.StatusBadRequest)
				return
			}
			switch value := changed["log.level"]; {
			case value == nil:
				level = "info"
			case *value == "loud":
				http.Error(w, "log.level: there is no loud", http.StatusBadRequest)
			default:
				level = *value
			}
		}))
		t.Cleanup(s.Close)
		stores = append(stores, fmt.Sprintf(`{"store":{"id":%d,"status_address":%q,"state_name":"Up"}}`, i+1,
			strings.TrimPrefix(s.URL, "http://")))
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/pd/api/v1/stores" {
			http.NotFound(w, r)
			return
		}
		_, _ = fmt.Fprintf(w, `{"count":2,"stores":[%s]}`, strings.Join(stores, ","))
	}))
	t.Cleanup(s.Close)
	return s.URL, levels
}

func TestSettingsOfStores(t *testing.T) {
	pd, levels := settingStores(t)
	ctl := func(args ...string) string {
		out, err := run(t, append([]string{"--pd", pd, "store", "config"}, args...)...)
		require.NoError(t, err)
		return out
	}
	require.Regexp(t, `log.level +│ info +│ info +│ yes +│ all`, ctl())
	require.Equal(t, "log.level: info -> debug on store 2\n", ctl("set", "log.level", "debug", "--store", "2"))
	require.Equal(t, []string{"info", "debug"}, []string{*levels[0], *levels[1]})
	require.Regexp(t, `(?s)log.level +│ info .*│ 1 .*log.level +│ debug \* .*│ 2 `, ctl("level"))
	require.Equal(t, "log.level: info, debug -> warn on store 1, 2\n", ctl("set", "log.level", "warn"))
	require.JSONEq(t, `[{"key":"log.level","value":"info","default":"info","stores":[1,2],"changeable":true}]`,
		ctl("reset", "log.level", "-o", "json"))
	require.JSONEq(t,
		`[{"key":"raftstore.raft-log-gc-count-limit","value":"100000","default":"0","stores":[1,2],"changeable":true}]`,
		ctl("gc-count", "-o", "json"))

	for args, want := range map[string]string{
		"set log.level loud":            "store 1: log.level: there is no loud",
		"set log.level debug --store 3": "there is no store 3",
		"set log.level debug --store x": `"x"`,
		"nothing-like-it":               `no key of the stores' configuration has "nothing-like-it" in its name`,
	} {
		_, err := run(t, append([]string{"--pd", pd, "store", "config"}, strings.Fields(args)...)...)
		require.ErrorContains(t, err, want, args)
	}
	require.Equal(t, "info", *levels[0])
}
