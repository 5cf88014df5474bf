package request

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request/lockwait"
)

// Each queue of the executor refuses the owner that has filled it, and takes another one's task.
func TestFullQueuesOfTheExecutor(t *testing.T) {
	blocked := Result{Response: says("locked"), Blocked: &Blocked{
		Edge: lockwait.Edge{Txn: 2, Owner: 1, Key: b("k")}, Lock: b("k"), Limit: time.Second,
	}}
	for name, enter := range map[string]func(*Executor, *Task) Step{
		"latches": (*Executor).Start,
		"timestamps": func(x *Executor, task *Task) Step {
			x.Timestamp, task.wait.unverified = func(func(uint64)) {}, 99
			return x.Start(task)
		},
		"locks": func(x *Executor, task *Task) Step {
			require.Equal(t, Read, x.Start(task))
			task.Execute(t.Context(), emptySnapshot(), nil, time.Time{})
			return x.Executed(task)
		},
	} {
		x := newWaits(t).Executor
		x.OwnerOf = func(task *Task) string { return task.Owner.(string) }
		var tasks []*Task
		add := func(owner string) Step {
			task := &Task{}
			task.Reset(&Rules{}, scripted{&blocked}, nil)
			task.Owner, task.Wake = owner, func(Step) {}
			tasks = append(tasks, task)
			return enter(x, task)
		}
		for range 2 { // the second round shows that all places were given up
			waiting := 0
			for range 20 {
				if add("shop") == Wait {
					waiting++
				}
			}
			require.Equal(t, 8, waiting, name)
			require.Equal(t, Wait, add("bank"), name)
			require.Equal(t, Answer, add("bank"), name)
			for _, task := range tasks {
				x.GiveUp(task, t.Context().Err())
			}
		}
	}
}
