//go:build clients

package sdk

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// drivers has a driver for each language. Each uses the keyspace with the name of its language.
type drivers map[string]driver

func (to target) inKeyspaces(t *testing.T) drivers {
	all := drivers{}
	for _, to.keyspace = range languages {
		all[to.keyspace] = to.driver(t, to.keyspace)
	}
	return all
}

func forEachLanguage(do func(language string)) {
	var running sync.WaitGroup
	for _, language := range languages {
		running.Go(func() { do(language) })
	}
	running.Wait()
}

// expect performs a step in all languages. It repeats a step with another trace for a time, which may be 0.
func (all drivers) expect(t *testing.T, name string, e exchange, repeatFor time.Duration) {
	began := time.Now()
	forEachLanguage(func(language string) {
		got := all[language](e.step, nil)
		for !slices.Equal(e.trace, got) && time.Since(began) < repeatFor && wait.Sleep(t.Context(), often) {
			got = all[language](e.step, nil)
		}
		if !slices.Equal(e.trace, got) {
			last := func(trace []string) []string { return trace[max(0, len(trace)-5):] }
			t.Errorf("%s: %s, last entries:\nwant %.40q\n got %.40q", language, name, last(e.trace), last(got))
		}
	})
}

// cause is a row of the table in docs/use/errors.md.
type cause struct {
	name string
	// arrange may be nil. If the stores learn of its effect only later, settles is the time to wait for that.
	arrange func()
	settles time.Duration
	exchange
}

func causes(t *testing.T, c *process.Cluster, certificate string) []cause {
	ctl := func(commands ...func(keyspace string) []string) func() {
		return func() {
			forEachLanguage(func(keyspace string) {
				for _, command := range commands {
					out, err := c.Command(append([]string{"ctl", "keyspace"}, command(keyspace)...)...).CombinedOutput()
					assert.NoError(t, err, "%s", out)
				}
			})
		}
	}
	limit := func(requests string) func() {
		return ctl(func(keyspace string) []string { return []string{"limit", keyspace, "--requests", requests} })
	}
	replace := ctl(func(keyspace string) []string { return []string{"disable", keyspace} },
		func(keyspace string) []string { return []string{"delete", keyspace, "--confirm", keyspace} },
		func(keyspace string) []string { return []string{"create", keyspace} })
	revoke := func() { c.Run("ctl", "access", "revoke-cert", certificate) }
	var many []step
	for i := range 100 {
		many = append(many, put(fmt.Sprint("many/", i), "1"))
	}
	const short, long = 800 * time.Millisecond, 5 * time.Second
	store := c.Stores[0]
	return []cause{
		{"no cause", nil, 0, is(put("k", "1"))},
		{"a deletion without bounds", nil, 0, is(deleteRange(""), "!Invalid")},
		{"the same in a transaction", nil, 0, is(update(deleteRange("")), "!Invalid")},
		{"conflicts until the timeout", nil, 0, is(
			within(long, update(outlast(long), get("k"), meanwhile(put("k", "2")), put("other", "1"))), "1", "k", "!Conflict")},

		{"a lost answer", store.Suspend, 0, is(within(long, update(put("other", "2"))), "!Undetermined")},
		{"a cluster that does not answer", nil, 0, is(within(short, update(get("k"))), "!Unavailable")},
		{"no cause", store.Resume, 0, is(lock("lock"))},
		{"a release without an answer", store.Suspend, 0, is(within(long, unlock), "!Undetermined")},
		{"its repetition without an answer", nil, 0, is(within(short, unlock), "!Undetermined")},
		{"no cause", store.Resume, 0, is(remove("lock"))},
		{"its repetition after the lock is gone", nil, 0, is(unlock)},

		{"a commit in a throttled keyspace", limit("1"), timeout, is(within(short, update(many...)), "!Throttled")},
		{"a read in a throttled keyspace", nil, timeout, is(within(short, update(get("k"))), "!Throttled")},
		{"a successor of the keyspace", replace, timeout, is(get("k"), "!Invalid")},
		{"a write to that successor", nil, 0, is(put("k", "1"), "!Invalid")},
		{"a revoked certificate", revoke, timeout, is(within(short, update(get("k"))), "!Denied")},
		{"no cause", nil, 0, is(closeDB)},
		{"a closed DB", nil, 0, is(get("k"), "!Invalid")},
	}
}

func TestAllClientsNameTheSameCause(t *testing.T) {
	t.Parallel()
	ca, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	issue := func(name string) rpc.Files {
		files, err := ca.Issue(name, "127.0.0.1")
		require.NoError(t, err)
		return files
	}
	c := process.Setup{
		Schedulers: 1, Stores: 1, Members: issue("cluster"), Client: issue("ann"), StoreFlags: quickStores(t),
	}.Start(t, process.Binary(t))
	for _, language := range languages {
		c.Run("ctl", "keyspace", "create", language)
	}
	own := issue("gateway")
	g := launchGateway(t, c, "--cacert", own.CA, "--cert", own.Cert, "--key", own.Key)
	to := target{cluster: c, urls: []string{"https://" + g.addr}, timeout: timeout, tls: issue("program")}
	all := to.inKeyspaces(t)
	for _, cause := range causes(t, c, to.tls.Cert) {
		if cause.arrange != nil {
			cause.arrange()
		}
		all.expect(t, cause.name, cause.exchange, cause.settles)
	}

	to.tls, err = ca.IssueUntil(time.Now().Add(-time.Minute), "late")
	require.NoError(t, err)
	to.inKeyspaces(t).expect(t, "an expired certificate", is(get("k"), "!Denied"), 0)
}
