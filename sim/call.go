package sim

import (
	"time"

	"github.com/gogo/protobuf/proto"

	"github.com/shoal-kv/shoal/sim/world"
)

// call sends a request over a connection. The network may lose or delay it or its answer, but never repeats
// it. serve runs in the callee and must call answer at most once. done is called exactly once unless the
// caller dies: with the answer, or with nil after the time patience or when the connection is refused.
func (c *Cluster) call(from, to *world.Process, patience time.Duration, serve func(answer func(any)), done func(any)) {
	over, served, life := false, false, from.Life()
	end := func(resp any) {
		if !over && from.Life() == life {
			over = true
			done(resp)
		}
	}
	from.After(patience, func() { end(nil) })
	if !to.Up() { // rejected after a short delay
		from.Soon(time.Millisecond, func() { end(nil) })
		return
	}
	c.net.Send(from, to, func() {
		if served {
			return
		}
		served = true
		answered := false
		serve(func(resp any) {
			if answered {
				c.violate("%s answers a request twice (S12)", to.Name)
				return
			}
			answered = true
			if m, ok := resp.(proto.Message); ok {
				b, err := proto.Marshal(m)
				c.must(err)
				c.w.Trace.Add(world.Reply, to, b)
			}
			c.net.Send(to, from, func() {
				if delay := c.answers.delay(c.kindOfAnswer(to, from)); delay > 0 {
					from.After(delay, func() { end(resp) })
				} else {
					end(resp)
				}
			})
		})
	})
}
