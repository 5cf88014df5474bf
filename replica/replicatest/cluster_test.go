package replicatest

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

type total struct{ N int }

func (s *total) Apply(e replica.Entry) []byte {
	s.N += len(e.Command)
	return strconv.AppendInt(nil, int64(s.N), 10)
}

// A run depends only on its seed, and the runs contain what the package is for.
func TestRunsAreWorthTheirName(t *testing.T) {
	test := &Test{
		New:     func() replica.StateMachine { return replica.JSON(new(total)) },
		Command: func(r *rand.Rand) []byte { return make([]byte, r.IntN(9)) },
		Query:   func(m replica.StateMachine, _ *rand.Rand) any { return string(m.Apply(replica.Entry{})) },
		Hosts:   3, Clients: 4, Length: 20 * time.Second,
	}
	var kills, snapshots, restores, commands, repeated, followed, replaced, refused, changes, retries int
	for seed := uint64(1); seed <= 3; seed++ {
		c := newCluster(test, seed)
		c.run()
		require.Empty(t, c.fault, "VERDICT seed %d: %s", seed, c.fault) // the hunt for deliberate bugs reads this
		kills, snapshots, restores = kills+c.kills, snapshots+c.snapshots, restores+c.restores
		commands, repeated, followed = commands+len(c.history), repeated+c.repeated, followed+c.followed
		replaced, refused, changes, retries = replaced+c.replaced, refused+c.refused, changes+c.changes, retries+c.retries
		if seed == 1 {
			again := newCluster(test, seed)
			again.run()
			require.Equal(t, c.w.Trace.Sum(), again.w.Trace.Sum())
		}
	}
	t.Log(kills, "kills,", snapshots, "snapshots,", restores, "restores,", commands, "commands")
	require.Positive(t, repeated)
	require.Positive(t, replaced)
	require.Positive(t, refused)
	require.Positive(t, retries)
	require.Greater(t, changes, 2)
	require.Greater(t, followed, commands, "three hosts apply each command")
	require.Greater(t, kills, 3)
	require.Greater(t, snapshots, 10)
	require.Greater(t, restores, 3)
	require.Greater(t, commands, 500)
}
