//go:build e2e

// Package year takes a cluster with all features through the events of an administrator's year, under a load
// that checks each answer. Other tests show that a feature works. This one shows that it still works after
// the things that it depends on were replaced.
//
// A new feature adds its events to events_test.go, and its load to startLoads. To repeat a year, or some of
// its events, and to keep the logs:
//
//	make test-long NAME=TestYear
//	SHOAL_TEST_SIZE=full go test -tags e2e ./test/e2e/year -v -timeout 0 -artifacts -seed 7 -length 10
//	SHOAL_TEST_SIZE=full go test -tags e2e ./test/e2e/year -v -artifacts -events kill-store,blackout
package year

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

var (
	seedFlag   = flag.Uint64("seed", 0, "determines the order of the events, and their victims; 0 picks a seed")
	lengthFlag = flag.Int("length", len(events), "the number of events after the upgrade, at full size")
	eventsFlag = flag.String("events", "", "the events to run instead, separated by commas")
)

const (
	// timeout limits the wait for a condition. The slowest one is a backup service that waits two minutes for
	// its killed predecessor.
	timeout = 4 * time.Minute
	poll    = 250 * time.Millisecond
	// The next two limits are speeds, so they apply only at full size. longestWait is for a client while a
	// majority lives, and noticedWithin for the health after a fault has begun.
	longestWait   = 20 * time.Second
	noticedWithin = 30 * time.Second
)

// year is the state of the test. Only the test's goroutine changes it.
type year struct {
	*cluster
	random  *rand.Rand
	clients *clients
	web     *web
	bank    *bank
	cache   *cache
	// checks compare the data of each load with what its clients were told.
	checks []func()
	// moments has the bank after each event.
	moments []moment
	// baseline has the resources that each kind of process used after the first event.
	baseline map[string]usage
}

func TestYear(t *testing.T) {
	seed := cmp.Or(*seedFlag, size.Pick(1, rand.Uint64N(1e6)+1))
	t.Logf("-seed %d", seed)
	y := &year{random: rand.New(rand.NewPCG(seed, 0))}
	plan := planOf(t, y.random)
	bin := process.Binary(t)
	if plan[0].name == upgrade.name {
		releases := feature.Releases()
		bin = process.ReleaseBinary(t, releases[len(releases)-2].Commit)
	}
	y.cluster = startCluster(t, bin)
	y.startLoads()
	if plan[0].name != upgrade.name {
		y.startLocks()
	}
	y.requireRecovery()
	y.clients.takeWaits()
	for _, e := range plan {
		y.play(e)
	}
	y.clients.stop()
	y.requireRestorable()
}

// planOf returns the events of this run. The upgrade comes first, because the previous release need not
// survive the others.
func planOf(t *testing.T, random *rand.Rand) (plan []event) {
	all := append([]event{upgrade}, events...)
	names := cmp.Or(*eventsFlag, size.Pick("replace-scheduler,replace-authority,lose-everything", ""))
	if names == "" {
		random.Shuffle(len(events), reflect.Swapper(all[1:]))
		return all[:1+min(*lengthFlag, len(events))]
	}
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(all, func(e event) bool { return e.name == name })
		require.NotEqual(t, -1, i, "events_test.go has no event %q", name)
		plan = append(plan, all[i])
	}
	return plan
}

func (y *year) startLoads() {
	y.clients = newClients(y.t, y.logs)
	y.web = newWeb(y.cluster, y.clients)
	y.startBank()
	y.startCache()
	y.startCounter()
	y.startSpoolWriter()
}

// play runs an event, and checks what must hold after each one.
func (y *year) play(e event) {
	began := time.Now()
	y.t.Logf("%s %s begins", began.Format(time.TimeOnly), e.name)
	e.run(y)
	y.requireRecovery()
	y.checkLogs(time.Since(began))
	y.checkResources()
	var longest []string
	for _, w := range y.clients.takeWaits() {
		longest = append(longest, fmt.Sprintf("%s %.1f s", w.client.name, w.took.Seconds()))
		if size.Full() && !e.outage && w.took > longestWait+w.client.lockTTL {
			y.t.Errorf("%s: %s has waited for %s", e.name, w.client.name, w.took)
		}
	}
	y.t.Logf("%s took %.0f s; longest waits: %s", e.name, time.Since(began).Seconds(), strings.Join(longest[:4], ", "))
}

// pick returns one of the members.
func (y *year) pick(members []*member) *member { return members[y.random.IntN(len(members))] }

// unless returns an error with a text unless a condition holds.
func unless(holds bool, format string, args ...any) error {
	if holds {
		return nil
	}
	return fmt.Errorf(format, args...)
}
