package replica_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

const backup = `{"All":["saved"]}`

// A backup that is restored into a new group is on a member that was down, on one that is added, and there
// after a restart.
func TestRestoreIntoANewGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.config.InMemory = false
		all := r.found("a:1", "b:1", "c:1")
		require.NoError(t, all[2].Close())
		require.NoError(t, all[0].Group.Restore(r.ctx, strings.NewReader(backup+strings.Repeat(" ", 1<<20))))
		r.until("a snapshot has replaced the upload", func() bool { return all[0].Host().Stored(t) < 1<<20 })
		require.NoError(t, all[0].Close())
		all[0], all[2] = r.start("a:1"), r.start("c:1")
		all = append(all, r.start("d:1"))
		r.change(all[0], replica.Member{Addr: "d:1"})
		for _, m := range all {
			r.expect(m, "saved")
		}
	})
}

func TestWrongBackupChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.found("a:1", "b:1")
		r.apply(all[0], "old")
		large := strings.Repeat(" ", 1<<20)
		for _, m := range all {
			err := m.Group.Restore(r.ctx, strings.NewReader(large+`{"All":`))
			require.ErrorContains(t, err, "refuses the state")
			require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
			err = m.Group.Restore(r.ctx, io.MultiReader(strings.NewReader(backup+large), iotest.ErrReader(io.ErrUnexpectedEOF)))
			require.ErrorIs(t, err, io.ErrUnexpectedEOF)
			require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
		}
		for _, m := range all {
			r.expect(m, "old")
			r.until("the uploads are deleted", func() bool { return m.Host().Stored(t) < 1<<20 })
		}
	})
}

// A member that cannot restore what the group has accepted shows no state, and continues when it can.
func TestStoppedReplicaTriesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.found("a:1", "b:1", "c:1")
		r.lead(all[0])
		m, full := all[2], errors.New("the disk is full")
		m.on(func(string) error { return full })
		require.NoError(t, m.Err())
		require.NoError(t, all[0].Group.Restore(r.ctx, strings.NewReader(backup)))
		r.apply(all[0], "later")
		<-m.Done()
		require.ErrorIs(t, m.Err(), replica.ErrStopped)
		require.ErrorIs(t, m.Status().Err, full)
		_, err := m.Read(r.ctx, replica.Stale, func() { t.Error("the state is not whole") })
		require.ErrorIs(t, err, full)

		m.on(nil)
		for s := range m.Watch(r.ctx) {
			if s.Err == nil {
				break
			}
		}
		r.expect(m, "saved", "later")
		done := m.Done()
		select {
		case <-done:
			t.Fatal("the replica works again")
		default:
		}
		require.NoError(t, m.Close())
		<-done
		require.ErrorIs(t, m.Err(), replica.ErrClosed)
	})
}

// A state machine may hold a transaction from Snapshot until the end of write, as an FSM of hashicorp/raft
// does.
func TestAbandonedSnapshotIsEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.found("a:1")[0]
		_, release := m.block("Snapshot")
		_, err := m.Group.Snapshot(r.soon(), replica.Stale, io.Discard)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		writing, finish := m.block("write")
		finish()
		release()
		select {
		case <-writing:
		case <-r.ctx.Done():
			t.Fatal("write was never called")
		}
	})
}
