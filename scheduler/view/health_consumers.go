package view

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// maxNamedConsumers limits the findings about consumers, because their texts form one headline.
const maxNamedConsumers = 3

// Consumers returns the consumers of all keyspaces.
func (v View) Consumers() (all []api.Consumer) {
	at := v.Now()
	v.Read(func(m *machine.Term) { all = m.Consumers(at) })
	return all
}

// consumers adds findings for the consumers that have used more than half of their holds.
func (e *examination) consumers(v View) {
	const next = "shoal ctl consumer list"
	late := slices.DeleteFunc(v.Consumers(), func(c api.Consumer) bool { return c.State == api.ConsumerHeld })
	for i, c := range late {
		if i == maxNamedConsumers {
			e.find(api.Waits, time.Time{}, next, "`"+next+"` shows them", "%d consumers in all are behind", len(late))
			return
		}
		who, remove := fmt.Sprintf("consumer %q", c.Name), "shoal ctl consumer delete "+c.Name
		if c.Keyspace != "" {
			who, remove = fmt.Sprintf("%s in keyspace %q", who, c.Keyspace), remove+" --keyspace "+c.Keyspace
		}
		since := v.Now().Now.Add(-time.Duration(c.LagSeconds) * time.Second)
		do := "start its program, and check that it acknowledges. If it was ended on purpose: `" + remove + "`"
		switch c.State {
		case api.ConsumerBehind:
			e.find(api.Waits, since, next, do, "%s has used more than half of its hold", who)
		case api.ConsumerExpired:
			e.find(api.Waits, since, next, do, "the hold of %s has ended", who)
		default:
			e.find(api.Waits, since, next, "run `"+remove+"`, and let its program read its keys again",
				"%s has lost changes", who)
		}
	}
}
