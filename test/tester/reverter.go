package tester

import (
	"context"
	stderrors "errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/client/barrier"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/revert"
)

// reverter changes the keys of a keyspace of its own and reverts them, beside the programs and under the same
// faults. At the end of each revert, exactly the listed keys must differ from the earlier state.
type reverter struct {
	*run
	client *kvclient.Client
	random *rand.Rand
	writes int
}

const revertedKeyspace, revertedPrefix, revertedKeys = "reverted", "k/", 40

// startReverter starts none beside a store of the previous release, which cannot serve it. A second one would
// change the keys of the first, so a repeated call does nothing.
func (r *run) startReverter() error {
	if r.plan.Cluster.Previous || r.reverting {
		return nil
	}
	if _, err := r.admin.API().Keyspace(r.ctx, revertedKeyspace); err != nil {
		if _, err := r.admin.API().CreateKeyspace(r.ctx, revertedKeyspace); err != nil {
			return err
		}
	}
	c, err := kvclient.Open(r.ctx, r.admin, kvclient.Options{Keyspace: revertedKeyspace})
	if err != nil {
		return err
	}
	v := &reverter{run: r, client: c, random: rand.New(rand.NewPCG(r.plan.Seed, 1))}
	r.reverting = true
	r.helpers.Go(func() {
		defer c.Close(r.ctx)
		for !r.feed.isComplete() && wait.Sleep(r.ctx, 100*time.Millisecond) {
			v.shake()
			to := issue(r.ctx, r.admin)
			v.shake()
			if began := v.revertTo(to); began != 0 && v.random.IntN(2) == 0 {
				v.revertTo(began)
			}
		}
	})
	return nil
}

// shake puts and deletes some keys. It returns the written values, and nil after an error.
func (v *reverter) shake() map[string][]byte {
	txn, written := v.client.Keys().Begin(), map[string][]byte{}
	for range 1 + v.random.IntN(revertedKeys/4) {
		v.writes++
		key, value := fmt.Sprint(revertedPrefix, v.random.IntN(revertedKeys)), fmt.Append(nil, v.writes)
		written[key] = either(v.random.IntN(3) == 0, nil, value)
		txn.Replace([]byte(key), written[key])
	}
	_, err := txn.Commit(v.ctx, false)
	return either(err == nil, written, nil)
}

// revertTo runs a job until it ends, as an administrator would. It returns the job's Began, or 0 if gc or the
// end of the run came first.
func (v *reverter) revertTo(to uint64) uint64 {
	for v.ctx.Err() == nil {
		request := api.Revert{Keyspace: revertedKeyspace, Prefix: []byte(revertedPrefix)}
		job, err := revert.Begin(v.ctx, v.admin, v.client, request, revert.Past(v.client, to))
		if err == nil {
			err = job.Hold(v.ctx, func(ctx context.Context) error { return v.perform(ctx, job) })
		}
		switch {
		case err == nil:
			_ = v.admin.API().DropBarrier(v.ctx, fmt.Sprint(api.RevertHold, to)) // it would keep the run's gc idle
			return job.Began
		case stderrors.Is(err, barrier.ErrGone):
			return 0
		case v.ctx.Err() == nil && !v.plan.has(outages...):
			v.fail(failure("result", "a revert fails without a cause: %v", err))
			return 0
		}
		wait.Sleep(v.ctx, 100*time.Millisecond)
	}
	return 0
}

// perform plans, sometimes writes like another program, applies the plan, and checks the outcome.
func (v *reverter) perform(ctx context.Context, job *revert.Job) error {
	plan, err := job.Plan(ctx, job.Began)
	if err != nil {
		return err
	}
	defer plan.Close()
	var later map[string][]byte
	if v.random.IntN(2) == 0 {
		later = v.shake()
	}
	outcome, err := job.Apply(ctx, plan, func(int) {})
	if err != nil {
		return err
	}
	var listed []string
	if outcome.Changed != nil {
		defer outcome.Changed.Close()
		err = outcome.Changed.Each(func(batch []revert.Difference) error {
			for _, d := range batch {
				listed = append(listed, string(d.Key))
			}
			return nil
		})
	}
	if err != nil {
		return err
	}
	return v.check(ctx, job.Source.Timestamp(), outcome.Checked, listed, later)
}

// check compares the snapshots of the wanted state and of the revert's end. later has acknowledged writes
// from after the revert's beginning.
func (v *reverter) check(ctx context.Context, to, end uint64, listed []string, later map[string][]byte) error {
	var states [2]map[string]string
	for i, ts := range []uint64{to, end} {
		all := kvclient.Scan{Range: keyrange.Prefix([]byte(revertedPrefix))}
		rows, _, err := v.client.Page(ctx, kvclient.Snapshot{TS: ts}, all, revertedKeys)
		if err != nil {
			return err
		}
		states[i] = map[string]string{}
		for _, row := range rows {
			states[i][string(row.Key)] = string(row.Value)
		}
	}
	for i := range revertedKeys {
		key := fmt.Sprint(revertedPrefix, i)
		wanted, got := states[0][key], states[1][key]
		if value, written := later[key]; written && got != string(value) {
			v.fail(failure("history", "the revert to %d has replaced the later value %q of %s with %q", to, value, key, got))
		}
		if (got != wanted) != slices.Contains(listed, key) {
			v.fail(failure("history", "%s was %q at %d, and is %q after the revert at %d, which lists %q", key, wanted, to,
				got, end, listed))
		}
	}
	return nil
}
