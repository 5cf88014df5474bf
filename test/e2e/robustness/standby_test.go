//go:build e2e

package robustness

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/s3test"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// site is a cluster with a client of package shoal.
type site struct {
	backupRig
	files rpc.Files
	db    *shoal.DB
}

func startSite(t *testing.T, setup process.Setup) *site {
	return &site{backupRig: backupRig{setup.Start(t, process.Binary(t)), t}, files: setup.Client}
}

func (s *site) open(keyspace string) {
	o := shoal.Options{Keyspace: keyspace}
	o.TLS.CA, o.TLS.Cert, o.TLS.Key = s.files.CA, s.files.Cert, s.files.Key
	db, err := shoal.Open(s.t.Context(), s.Endpoints(), o)
	require.NoError(s.t, err)
	s.db = db
	s.t.Cleanup(func() { _ = db.Close() })
}

// service starts a command of `shoal ctl` for the site.
func (s *site) service(name string, args ...string) *process.Process {
	args = append([]string{"ctl", "--pd", s.PD()}, args...)
	if s.files.Enabled() {
		args = append(args, "--cacert", s.files.CA, "--cert", s.files.Cert, "--key", s.files.Key)
	}
	return process.Start(s.t, filepath.Join(s.t.TempDir(), name+".log"), s.Scheduler.Bin, args...)
}

func (s *site) now() uint64 {
	ts, err := s.db.Now(s.t.Context())
	require.NoError(s.t, err)
	return uint64(ts)
}

// fence returns the zero value while no scheduler answers.
func (s *site) fence() (f api.FenceStatus) {
	scheme := "http://"
	if s.files.Enabled() {
		scheme = "https://"
	}
	s.Get(scheme+s.Endpoints()[0]+api.OwnPrefix+"/fence", &f)
	return f
}

func (s *site) awaitApplied(ts uint64) {
	s.t.Helper()
	require.Eventually(s.t, func() bool { return s.fence().Progress.Applied >= ts }, size.Pick(3*time.Minute, time.Hour),
		20*time.Millisecond)
}

func (s *site) rows(options ...shoal.ViewOption) (all map[string]string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	require.NoError(s.t, s.db.View(ctx, func(tx *shoal.Tx) error {
		all = make(map[string]string)
		for row, err := range tx.Scan(shoal.Prefix("")) {
			if err != nil {
				return err
			}
			all[string(row.Key)] = string(row.Value)
		}
		return nil
	}, options...))
	return all
}

// transfer moves money between two accounts, and deletes an account that has none.
func transfer(tx *shoal.Tx) error {
	amount := 1 + rand.IntN(3)
	for _, i := range rand.Perm(drillAccounts)[:2] {
		key := fmt.Appendf(nil, "account/%02d", i)
		value, _ := tx.Get(key) // a missing account has nothing, and the commit reports other errors
		balance, _ := strconv.Atoi(string(value))
		amount = -amount
		err := tx.Put(key, strconv.AppendInt(nil, int64(balance+amount), 10))
		if balance+amount == 0 {
			err = tx.Delete(key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// standbyDrill is a source with transfers, and a standby with two followers. Both sites have TLS and enforce
// grants, and the backups are encrypted.
type standbyDrill struct {
	t               *testing.T
	source, standby *site
	bucket          *objectStore
	service         *process.Process
	followers       []*process.Process
	place, key      string
	// compared has the standby's timestamps whose states were compared.
	compared map[uint64]bool
}

func startStandbyDrill(t *testing.T) *standbyDrill {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	setup := process.Setup{Schedulers: 1, Stores: 1}
	setup.Members, err = a.Issue("member", "127.0.0.1")
	require.NoError(t, err)
	setup.Client, err = a.Issue("ops", "127.0.0.1")
	require.NoError(t, err)
	// The service writes to the object store's directory, so that the log has a chunk each second.
	t.Setenv("RCLONE_DIR_CACHE_TIME", "0s")
	d := &standbyDrill{t: t, bucket: startObjectStore(t), source: startSite(t, setup), compared: make(map[uint64]bool)}
	d.place, d.key = filepath.Join(d.bucket.Args[2], s3test.Bucket, "drill"), filepath.Join(t.TempDir(), "key")
	for _, command := range []string{
		"keyspace create bank", "access grant ops admin", "access grant app write --keyspace bank", "access audit",
		"access enforce", "backup --new-key " + d.key,
	} {
		d.source.Run(strings.Fields("ctl " + command)...)
	}
	d.source.open("bank")
	require.NoError(t, d.source.db.Update(t.Context(), transfer))
	d.service = d.source.service("service", "backup", d.place, "--every", size.Pick("8s", "1m"), "--log", "--crypter.key-file", d.key)
	setup.Stores = 3
	d.standby = startSite(t, setup)
	require.Eventually(t, func() bool { return strings.Contains(d.service.Output(), "is good") }, time.Minute, 50*time.Millisecond)
	for _, name := range []string{"first", "second"} {
		d.followers = append(d.followers, d.standby.service(name, "restore", urlAt(d.bucket.address, "drill"), "--follow",
			"--crypter.key-file", d.key, "-o", "json"))
	}
	d.standby.awaitApplied(1)
	d.standby.open("bank")
	return d
}

// splitAccounts makes the follower's transactions span two regions.
func (d *standbyDrill) splitAccounts() {
	var bank api.Keyspace
	d.standby.ctl(&bank, "keyspace", "show", "bank")
	pd, err := pdapi.NewSecure(d.standby.PD(), d.standby.files)
	require.NoError(d.t, err)
	defer pd.Close()
	key := keys.EncodeBytes(nil, append(keyspace.Prefix(keyspace.Txn, bank.ID), "account/50"...))
	_, err = pd.SplitRegions(d.t.Context(), [][]byte{key})
	require.NoError(d.t, err)
}

// compareRounds compares the end of each round with the source at its moment.
func (d *standbyDrill) compareRounds() {
	for _, p := range d.followers {
		for line := range strings.Lines(p.Output()) {
			var round api.Progress
			if json.Unmarshal([]byte(line), &round) == nil && !d.compared[round.ReadAt] {
				d.compared[round.ReadAt] = true
				require.Equal(d.t, d.source.rows(shoal.At(shoal.Timestamp(round.Applied))),
					d.standby.rows(shoal.At(shoal.Timestamp(round.ReadAt))), line)
			}
		}
	}
}

// suspendWithinARound suspends the follower that works, while its round is unfinished.
func (d *standbyDrill) suspendWithinARound() (working *process.Process) {
	unfinished := func() bool {
		p := d.standby.fence().Progress
		return p.Unfinished()
	}
	for deadline := time.Now().Add(2 * time.Minute); ; <-time.After(2 * time.Millisecond) {
		require.True(d.t, time.Now().Before(deadline), "no round was caught")
		if !unfinished() {
			continue
		}
		// Each follower prints a round after it has saved it, so the one with the latest round works.
		latest := fmt.Sprint(d.standby.fence().Progress.ReadAt)
		for _, p := range d.followers {
			if strings.Contains(p.Output(), latest) {
				p.Suspend()
				<-time.After(200 * time.Millisecond) // its last report may be on its way
				if unfinished() {
					return p
				}
				p.Resume()
			}
		}
	}
}

// TestStandbyDrill kills and pauses the followers, the standby's processes, the backup service and the
// bucket, across several generations. Then it destroys the source and the bucket within a round. Each round
// and the promoted cluster have exactly the source's state of their moment.
func TestStandbyDrill(t *testing.T) {
	began := time.Now()
	d := startStandbyDrill(t)
	note := func(what string) { t.Logf("%.0f s: %s", time.Since(began).Seconds(), what) }
	note("the standby follows")
	ctx, stop := context.WithCancel(t.Context())
	var transfers sync.WaitGroup
	defer transfers.Wait()
	defer stop()
	transfers.Go(func() {
		for ticks := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-ticks {
			_ = d.source.db.Update(ctx, transfer) // the comparisons hold for each outcome
		}
	})
	d.source.Run("ctl", "access", "revoke", "app")
	d.splitAccounts()

	predecessor := d.suspendWithinARound()
	d.standby.awaitApplied(d.source.now())
	predecessor.Resume()
	note("a follower has replaced a paused one")

	victims := append(append(d.standby.Processes(), d.followers...), d.bucket.Process, d.service)
	for range size.Pick(1, 20) {
		for _, i := range rand.Perm(len(victims))[:size.Pick(5, len(victims))] {
			begin, end := victims[i].Kill, victims[i].Start
			if rand.IntN(2) == 0 {
				begin, end = victims[i].Suspend, victims[i].Resume
			}
			begin()
			<-time.After(rand.N(size.Pick(time.Second, 10*time.Second)))
			end()
		}
		d.restartEnded()
		d.standby.awaitApplied(d.source.now())
		note("the standby has caught up after the faults")
		d.compareRounds()
	}
	require.Eventually(t, func() bool {
		return !strings.Contains(d.standby.Run("ctl", "access", "list"), "app") && strings.Count(d.service.Output(), "is good") > 1
	}, 3*time.Minute, 200*time.Millisecond, "the revocation follows, and the source has a later generation")
	d.standby.awaitApplied(d.source.now())
	note("the revocation and a new generation have followed")
	d.destroyAndPromote(stop)
}

// restartEnded starts the followers again whose start has met an outage, as their service manager would.
func (d *standbyDrill) restartEnded() {
	require.Eventually(d.t, func() bool {
		for _, p := range d.followers {
			if !p.Running() {
				p.Kill()
				p.Start()
			}
		}
		f := d.standby.fence()
		return f.State == api.Following && !f.Vacant && f.LagSeconds < 5
	}, 3*time.Minute, 200*time.Millisecond)
}

func (d *standbyDrill) destroyAndPromote(stopTransfers func()) {
	t, zombie := d.t, d.suspendWithinARound()
	for _, p := range append(d.followers, d.service, d.bucket.Process) {
		if p != zombie {
			p.Kill()
		}
	}
	stopTransfers()
	d.compareRounds()
	last := d.standby.fence().Progress
	want := d.source.rows(shoal.At(shoal.Timestamp(last.Applied)))
	for _, p := range d.source.Processes() {
		p.Kill()
	}
	require.NoError(t, os.RemoveAll(d.place))

	interrupted := d.standby.service("promote", "promote", "--without-bucket")
	require.Eventually(t, func() bool { return d.standby.fence().State != api.Following }, time.Minute, time.Millisecond)
	interrupted.Kill()
	var done struct{ Moment uint64 }
	d.standby.ctl(&done, "promote", "--without-bucket")
	require.Equal(t, last.Applied, done.Moment)
	zombie.Resume()
	require.Eventually(t, func() bool { return strings.Contains(zombie.Output(), "does nothing any more") }, time.Minute,
		50*time.Millisecond)
	require.Equal(t, want, d.standby.rows())
	require.NoError(t, d.standby.db.Update(t.Context(), transfer))
	var grants api.Access
	d.standby.ctl(&grants, "access", "list")
	require.EqualValues(t, "enforced", grants.Mode)
	require.Contains(t, d.standby.Run("ctl", "audit-log"), "/fence")
	t.Logf("%d rounds were compared", len(d.compared))
}
