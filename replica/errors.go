package replica

import (
	"context"
	stderrors "errors"
	"fmt"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// Outcome is what is known about a command after Apply.
type Outcome uint8

const (
	// Applied: the command has taken effect, once.
	Applied = Outcome(machine.Applied)
	// Rejected: the command has no effect, and never will. It can safely be sent again.
	Rejected = Outcome(machine.Rejected)
	// Undetermined: the command may have taken effect, or may still do so.
	Undetermined = Outcome(machine.Undetermined)
)

func (o Outcome) String() string {
	return nameOf("Outcome", uint8(o), "applied", "rejected", "undetermined")
}

// nameOf returns the name of one of a type's constants.
func nameOf(kind string, i uint8, names ...string) string {
	if int(i) < len(names) {
		return names[i]
	}
	return fmt.Sprintf("%s(%d)", kind, i)
}

// The causes of errors. Use errors.Is to find them.
var (
	// ErrNoLeader: the group had no leader until the caller's context ended. Usually a majority of the hosts
	// does not answer.
	ErrNoLeader = errors.New("the group has no leader: does a majority of its hosts run?")
	// ErrBusy: too many commands wait. Try again later.
	ErrBusy = errors.New("too many commands are waiting")
	// ErrTooLarge: the command, with its extensions, exceeds MaxCommand.
	ErrTooLarge = errors.New("the command is larger than replica.MaxCommand")
	// ErrTermChanged: another term has begun than the one of InTerm.
	ErrTermChanged = errors.New("another leader may have been elected since")
	// ErrClientExpired: this attempt had no effect, because the client is not known any more, or has sent a
	// later command since. The outcome is Undetermined, because an earlier attempt may have been applied.
	ErrClientExpired = errors.New("the client of this command has expired, or has sent a later command")
	// ErrConfigChanged: the members have changed since the Status.Config that the caller knows.
	ErrConfigChanged = machine.ErrConfigChanged
	// ErrDeleted: the group was deleted. Another one may have its number now; see Host.Group.
	ErrDeleted = errors.New("the group was deleted")
	// ErrClosed: the group was closed on this host.
	ErrClosed = errors.New("the group is closed on this host")
	// ErrStopped: the replica on this host has stopped; see Group.Err. The other members continue.
	ErrStopped = errors.New("the replica on this host has stopped")
	// ErrRemoved: this host was removed from the group, and the call needs a member.
	ErrRemoved = errors.New("this host was removed from the group")
	// ErrUnsupported: WithExtensions and Group.RestoreAbove need a later release than 0.5.0 on all members, and
	// a member has an earlier one, or has never answered the leader's host.
	ErrUnsupported = errors.New("not all members are known to support this command")
	// ErrSnapshotInProgress is for a StateMachine that can keep only one frozen state. Its Snapshot returns this
	// error while the function of the previous call has not returned. The host then waits, and asks again.
	ErrSnapshotInProgress = machine.ErrSnapshotInProgress
	// ErrDiverged: Group.Compare has found members with different states.
	ErrDiverged = errors.New("the replicas have diverged")
	// ErrNotCompared: Group.Compare has no checksum of a member, whose state may be equal or not.
	ErrNotCompared = errors.New("a member was not compared")
)

var errNoNumber = errors.New("replica.Once needs a number from 1 for each command")

// MaxCommand is the size in bytes of the largest command.
const MaxCommand = 4 << 20

// Error is the error of Apply.
type Error struct {
	// Outcome is Rejected or Undetermined.
	Outcome Outcome
	Err     error
}

func (e *Error) Error() string {
	if e.Outcome == Rejected {
		return "the command was not applied: " + e.Err.Error()
	}
	return "the command may take effect or not: " + e.Err.Error()
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// OutcomeOf returns the outcome of a command from the error of Apply.
func OutcomeOf(err error) Outcome {
	var e *Error
	switch {
	case err == nil:
		return Applied
	case stderrors.As(err, &e):
		return e.Outcome
	}
	return Undetermined
}

// noLeader is the error of a call whose context ended before there was a leader.
func noLeader(ctx context.Context) error { return fmt.Errorf("%w (%w)", ErrNoLeader, ctx.Err()) }

// canRetry reports whether another attempt, here or on another host, may succeed after this error.
func canRetry(err error) bool {
	_, retry := translate(err)
	return retry
}

// translate returns the public cause of a raftstore's error. retry is set if another attempt, here or on
// another host, may succeed.
func translate(err error) (cause error, retry bool) {
	switch errors.Cause(err).(type) {
	case *region.NotLeaderError, *region.StaleCommandError, *region.NotFoundError, *region.NotInitializedError,
		*region.ReadIndexNotReadyError:
		return ErrNoLeader, true
	case *region.ServerIsBusyError:
		return ErrBusy, false
	case *region.RaftEntryTooLargeError:
		return ErrTooLarge, false
	case *region.StoppedError:
		return ErrClosed, false
	}
	return err, false
}
