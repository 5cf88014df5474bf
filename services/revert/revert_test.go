package revert

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pingcap/errors"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/keyclient"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/connect"
)

// rig is a cluster in which each test has its own prefix.
type rig struct {
	*testing.T
	cluster *client.Cluster
	client  *kvclient.Client
	db      *shoal.DB
	prefix  string
}

func TestReverts(t *testing.T) {
	pd := shoaltest.Start(t, shoaltest.Stores(1)).PD()
	cluster := connect.To(t, pd)
	db, err := shoal.Open(t.Context(), []string{pd}, shoal.Options{})
	require.NoError(t, err)
	defer db.Close()
	c, err := kvclient.Open(t.Context(), cluster, kvclient.Options{})
	require.NoError(t, err)
	defer c.Close(t.Context())
	require.NoError(t, db.Put(t.Context(), []byte("outside"), nil))
	for name, test := range map[string]func(rig){
		"random": rig.randomStates, "changes": rig.laterChanges, "unseen": rig.changeOfAnEqualKey,
		"interruption": rig.interruption, "expiries": rig.expiries, "verbatim": rig.verbatim,
	} {
		t.Run(name, func(t *testing.T) { test(rig{t, cluster, c, db, name + "/"}) })
	}
}

func (r rig) key(name string) []byte { return []byte(r.prefix + name) }

func (r rig) put(name, value string, options ...shoal.PutOption) {
	require.NoError(r, r.db.Put(r.Context(), r.key(name), []byte(value), options...))
}

func (r rig) delete(name string) { require.NoError(r, r.db.Delete(r.Context(), r.key(name))) }

func (r rig) now() uint64 {
	ts, err := r.client.Timestamp(r.Context())
	require.NoError(r, err)
	return ts
}

func (r rig) state() map[string]string {
	rows := make(map[string]string)
	for row, err := range r.db.Scan(r.Context(), shoal.Prefix(r.prefix)) {
		require.NoError(r, err)
		rows[string(row.Key[len(r.prefix):])] = string(row.Value)
	}
	return rows
}

func (r rig) begin(to uint64) (*Job, error) {
	return Begin(r.Context(), r.cluster, r.client, api.Revert{Prefix: r.key("")}, Past(r.client, to))
}

func (r rig) plan(to uint64) (*Job, *Plan) {
	j, err := r.begin(to)
	require.NoError(r, err)
	p, err := j.Plan(r.Context(), j.Began)
	require.NoError(r, err)
	r.Cleanup(p.Close)
	return j, p
}

// apply returns the outcome, and the names of the keys that it lists.
func (r rig) apply(j *Job, p *Plan) (o Outcome, changed []string) {
	o, err := j.Apply(r.Context(), p, func(int) {})
	require.NoError(r, err)
	if o.Changed != nil {
		defer o.Changed.Close()
		require.NoError(r, o.Changed.Each(func(batch []Difference) error {
			for _, d := range batch {
				changed = append(changed, string(d.Key[len(r.prefix):]))
			}
			return nil
		}))
	}
	return o, changed
}

// shake puts and deletes random keys. Some values are empty, and some are those that the keys had.
func (r rig) shake(random *rand.Rand, keys, writes int) {
	require.NoError(r, r.db.Update(r.Context(), func(tx *shoal.Tx) error {
		for range writes {
			if key := r.key(fmt.Sprint(random.IntN(keys))); random.IntN(3) == 0 {
				_ = tx.Delete(key)
			} else {
				_ = tx.Put(key, bytes.Repeat([]byte("v"), random.IntN(3)*200))
			}
		}
		return nil
	}))
}

// A revert reaches each earlier state, also that before another revert, and writes only the keys that differ.
func (r rig) randomStates() {
	random := rand.New(rand.NewPCG(1, 2))
	moments, states := []uint64{r.now()}, []map[string]string{{}}
	for range 8 {
		r.shake(random, 3000, 1<<random.IntN(13))
		moments, states = append(moments, r.now()), append(states, r.state())
		earlier, differing := random.IntN(len(moments)), maps.Clone(states[len(states)-1])
		for key, value := range states[earlier] {
			if present, found := differing[key]; found && present == value {
				delete(differing, key)
			} else {
				differing[key] = ""
			}
		}
		j, p := r.plan(moments[earlier])
		o, changed := r.apply(j, p)
		require.Equal(r, states[earlier], r.state())
		require.Equal(r, Written{Keys: len(differing)}, o.Written)
		require.Equal(r, len(differing), p.Keys())
		require.Empty(r, changed)
		require.True(r, j.changesAre(r.Context(), o.Keys, o.Checked), "no second comparison is needed")
	}
}

func (r rig) laterChanges() {
	for _, name := range []string{"back", "deleted", "overwritten", "plain", "transient"} {
		r.put(name, "good")
	}
	to := r.now()
	for _, name := range []string{"back", "deleted", "overwritten", "plain", "new"} {
		r.put(name, "bad")
	}
	r.delete("transient")
	j, p := r.plan(to)
	require.Equal(r, [3]int{4, 1, 1}, [3]int{p.Overwrites, p.Returns, p.Deletes})
	r.put("back", "good")
	r.delete("deleted")
	r.put("overwritten", "later")
	r.put("new", "bad")
	r.put("transient", "later") // no read can tell this from an unchanged key
	r.delete("transient")
	o, changed := r.apply(j, p)
	require.Equal(r, Written{Keys: 1, Skipped: 5}, o.Written)
	require.Equal(r, []string{"deleted", "new", "overwritten", "transient"}, changed)
	require.Equal(r, map[string]string{"back": "good", "new": "bad", "overwritten": "later", "plain": "good"}, r.state())
}

// The revert skips no key here, and must still notice the change.
func (r rig) changeOfAnEqualKey() {
	r.put("equal", "good")
	to := r.now()
	r.put("new", "bad")
	j, p := r.plan(to)
	r.delete("equal")
	o, changed := r.apply(j, p)
	require.Equal(r, Written{Keys: 1}, o.Written)
	require.Equal(r, []string{"equal"}, changed)
}

func (r rig) interruption() {
	r.put("a", "good")
	other, to := r.now(), r.now()
	r.shake(rand.New(rand.NewPCG(3, 4)), 20_000, 8000)
	r.put("z", "bad")
	later := r.state()
	interrupt := func() *Job {
		j, p := r.plan(to)
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		_, err := j.Apply(ctx, p, func(int) { cancel() })
		require.Error(r, err)
		require.NotEqual(r, later, r.state())
		return j
	}
	first := interrupt()
	_, err := r.begin(other)
	require.ErrorAs(r, err, new(*UnfinishedError))
	_, changed := r.apply(r.plan(first.Began))
	require.Empty(r, changed)
	require.Equal(r, later, r.state(), "an interrupted revert can be undone")

	first = interrupt()
	require.False(r, first.Continues)
	r.put("z", "meanwhile")
	second, p := r.plan(to)
	require.True(r, second.Continues)
	require.Equal(r, first.Began, second.Began)
	_, changed = r.apply(second, p)
	require.Equal(r, []string{"z"}, changed)
	require.Equal(r, map[string]string{"a": "good", "z": "meanwhile"}, r.state())
	third, _ := r.plan(other)
	require.False(r, third.Continues)
}

func (r rig) expiriesAt(ts uint64, names ...string) map[string]lease.Expiry {
	var rows []keyclient.Row
	for _, name := range names {
		rows = append(rows, keyclient.Row{Key: r.key(name)})
	}
	ends, err := Past(r.client, ts).Expiries(r.Context(), rows)
	require.NoError(r, err)
	return ends
}

func (r rig) expiries() {
	newLease := func() *shoal.Lease {
		l, err := r.db.NewLease(r.Context(), time.Hour)
		require.NoError(r, err)
		return l
	}
	living, ended, ending := newLease(), newLease(), newLease()
	r.put("of-ended", "v", shoal.WithLease(ended))
	r.put("of-ending", "v", shoal.WithLease(ending))
	r.put("of-living", "v", shoal.WithLease(living))
	r.put("permanent", "v")
	for _, name := range []string{"deleted", "made-permanent", "prolonged", "untouched"} {
		r.put(name, "v", shoal.WithTTL(time.Hour))
	}
	past := lease.Put{Key: r.key("expired"), Value: []byte("v"), Deadline: r.now()}
	txn := r.client.Keys().Begin()
	txn.Replace(past.Key, past.Value)
	require.NoError(r, r.client.Expire(r.Context(), txn, []lease.Put{past}))
	to, err := txn.Commit(r.Context(), false)
	require.NoError(r, err)

	require.NoError(r, ended.Revoke(r.Context()))
	r.put("expired", "permanent")
	for _, name := range []string{"deleted", "of-ending", "of-living"} {
		r.delete(name)
	}
	r.put("made-permanent", "v")
	r.put("permanent", "v", shoal.WithTTL(time.Hour))
	r.put("prolonged", "v", shoal.WithTTL(2*time.Hour))
	j, p := r.plan(to)
	require.Equal(r, [4]int{3, 3, 1, 2}, [4]int{p.Overwrites, p.Returns, p.Deletes, p.Ended})
	require.NoError(r, ending.Revoke(r.Context()))
	_, changed := r.apply(j, p)
	require.Empty(r, changed)
	names := []string{"deleted", "made-permanent", "of-living", "permanent", "prolonged", "untouched"}
	require.Len(r, r.state(), len(names))
	require.Len(r, r.expiriesAt(to, names...), len(names)-1)
	require.Equal(r, r.expiriesAt(to, names...), r.expiriesAt(r.now(), names...))
	require.NoError(r, living.Revoke(r.Context()))
	require.NotContains(r, r.state(), "of-living")
}

// Only a verbatim revert writes reserved rows.
func (r rig) verbatim() {
	reserved, to := kvclient.ReceiptKey("caller", "key"), r.now()
	txn := r.client.Keys().Begin()
	txn.Replace(reserved, []byte("receipt"))
	_, err := txn.Commit(r.Context(), false)
	require.NoError(r, err)
	job := Revert{Client: r.client, Keys: keyrange.Prefix(reserved), Source: Past(r.client, to), Began: r.now()}
	for keys, verbatim := range []bool{false, true} {
		job.Verbatim = verbatim
		written, err := job.Run(r.Context())
		require.NoError(r, err)
		require.Equal(r, Written{Keys: keys}, written)
	}
	job.Source = damaged{job.Source}
	_, err = job.Run(r.Context())
	require.ErrorContains(r, err, "damage")
}

type damaged struct{ Source }

func (damaged) Rows(context.Context, keyrange.Range, func(key, value []byte) error) error {
	return errors.New("damage")
}
