package rawkv

import (
	"context"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
)

// scripted is the run of a put that takes a latch. The test ends each of its waits.
type scripted struct {
	request.Run
	request.Shell // the methods that such a put never needs
	x             *request.Executor
	task          *request.Task
	woken         []request.Step
	proposal      *request.Proposal
	answers       int
}

func beginScripted(x *request.Executor) *scripted {
	s := &scripted{x: x, task: newTask(plain, &kvrpcpb.RawPutRequest{Key: b("k"), Value: b("v"), ForCas: true}, at(0))}
	s.task.Wake = func(step request.Step) { s.woken = append(s.woken, step) }
	s.Run = request.Run{TaskSet: request.Alone(s.task), Shell: s, MaxWrite: 1 << 20}
	s.Begin()
	return s
}

func (s *scripted) Lock() *request.Executor   { return s.x }
func (s *scripted) Unlock()                   {}
func (s *scripted) Go(func()) bool            { return false }
func (s *scripted) Wait()                     {}
func (s *scripted) Write(p *request.Proposal) { s.proposal = p }
func (s *scripted) Answer(t []*request.Task)  { s.answers += len(t) }

func (s *scripted) TakeWake() (step request.Step, woken bool) {
	if woken = len(s.woken) > 0; woken {
		step, s.woken = s.woken[0], s.woken[1:]
	}
	return step, woken
}

func TestARunAtItsTimeLimit(t *testing.T) {
	x := request.NewExecutor(64, 8)
	writing, late, lucky := beginScripted(x), beginScripted(x), beginScripted(x)

	late.GiveUp(context.DeadlineExceeded)
	require.Equal(t, 1, late.answers)
	require.False(t, late.task.Undetermined)

	expired := writing.proposal.Expire(context.DeadlineExceeded)
	require.Equal(t, []*request.Task{writing.task}, expired)
	require.True(t, writing.task.Undetermined)
	require.Empty(t, lucky.woken, "the write may still happen")
	require.Equal(t, expired, writing.proposal.End(nil))
	require.Zero(t, writing.answers, "it has had its answer")

	lucky.GiveUp(context.DeadlineExceeded)
	require.NotNil(t, lucky.proposal, "it got its latch at the limit")
	require.Empty(t, lucky.proposal.End(nil))
	require.Empty(t, lucky.proposal.Expire(context.DeadlineExceeded))
	require.Equal(t, 1, lucky.answers)
	require.Zero(t, x.Holding())
}

func TestARunWithoutAClientReleasesItsLatches(t *testing.T) {
	x := request.NewExecutor(64, 8)
	first, woken, waiting := beginScripted(x), beginScripted(x), beginScripted(x)
	first.proposal.End(nil)
	require.False(t, waiting.Detach(nil))
	require.False(t, woken.Detach(nil))
	require.Empty(t, x.Busy())
}
