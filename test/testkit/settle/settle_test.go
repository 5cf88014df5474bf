package settle

import (
	"encoding/json"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// changed returns the scheduler of a settled cluster with one replica, after a replacement in its answers.
func changed(from, to string) Scheduler {
	pages := map[string]string{
		"stores": `{"stores": [{"store": {"id": 1, "state_name": "Up"}}]}`,
		"regions": `{"regions": [{"id": 2, "start_key": "", "end_key": "", "leader": {"store_id": 1},
			"peers": [{"store_id": 1, "role_name": "Voter"}]}]}`,
		"operators": `[]`,
	}
	return func(route string, into any) bool {
		return json.Unmarshal([]byte(strings.Replace(pages[path.Base(route)], from, to, 1)), into) == nil
	}
}

func TestEachProblemIsNamed(t *testing.T) {
	for _, c := range []struct{ from, to, problem string }{
		{``, ``, ""},
		{`[]`, ``, "no scheduler answers"},
		{`[]`, `["add-peer"]`, "an operator runs: add-peer"},
		{`"start_key": ""`, `"start_key": "61"`, "the first region is unknown"},
		{`"end_key": ""`, `"end_key": "61"`, "the region after region 2 is unknown"},
		{`{"store_id": 1}`, `{}`, "region 2 has no leader"},
		{`"peers": [`, `"peers": [{}, `, "region 2 has 2 replicas instead of 1"},
		{`"peers"`, `"pending_peers": [{}], "peers"`, "region 2 has a replica that is down or behind"},
		{`"peers"`, `"down_peers": [{}], "peers"`, "region 2 has a replica that is down or behind"},
		{`Voter`, `Learner`, "region 2 has the role Learner on store 1"},
		{`Up`, `Disconnected`, "region 2 has a replica on store 1, which is not up"},
	} {
		require.Equal(t, c.problem, changed(c.from, c.to).Problem(1))
	}
}

func TestWaitEndsWithTheLastProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		Scheduler(func(route string, into any) bool {
			return time.Since(began) >= time.Second && changed("", "")(route, into)
		}).Wait(t, 1)
		require.Equal(t, time.Second, time.Since(began))
	})
}
