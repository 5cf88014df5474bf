package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMergesCanBePaused(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.bootstrap()
	paused := func(want string) {
		code, answer := r.ask("GET", "/checker/merge", "")
		require.Equal(t, 200, code)
		require.JSONEq(t, `{"paused": `+want+`}`, answer)
	}
	paused("false")
	r.does("POST", "/checker/merge", `{"delay": 300}`, "Pause the checker successfully.")
	paused("true")
	r.does("POST", "/checker/merge", `{"delay": 0}`, "Resume the checker successfully.")
	paused("false")
	r.declines("POST", "/checker/merge", `{}`, 400, "delay must be given")
	r.declines("POST", "/checker/rule", `{"delay": 1}`, 404, `only the checker merge can be paused, not "rule"`)
}

func TestRoutesOfPDAreRefusedByName(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.bootstrap()
	r.declines("GET", "/regions/cpu", "", 404, "Shoal does not serve GET /pd/api/v1/regions/cpu: stores do not report CPU")
	r.declines("GET", "/regions/keyspace/id/7", "", 500, "keyspace does not exist")
	for path, want := range map[string]string{
		"/pd/api/v2/keyspaces/id":        "the scheduler chooses the ID",
		"/pd/api/v2/tso/keyspace-groups": "one timestamp oracle",
	} {
		code, answer := send(t, "POST", r.s.ClientURL()+path, "{}")
		require.Equal(t, 404, code, path)
		require.Contains(t, answer, want)
	}
}

func TestKeysOfOtherProgramsAreFound(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.bootstrap()
	etcd := r.etcd()
	for _, step := range [][2]string{
		{"/tidb/ddl/owner", ""}, {"zebra", "zebra"}, {"/registry/pods/default/web", "/registry/"},
	} {
		_, err := etcd.Put(r.ctx, step[0], "")
		require.NoError(t, err)
		require.Equal(t, step[1], r.s.ForeignPrefix(r.ctx))
	}
}
