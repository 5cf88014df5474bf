package sim

import (
	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/request"
)

// handleFrom serves a request in the way in which its client sends it.
func (f *front) handleFrom(cl *client, req any, answer func(resp any)) {
	if cl.singleCalls {
		f.handleSingle(req.(request.Request), answer)
	} else {
		f.handle(req, answer)
	}
}

// handleSingle serves a request that has a gRPC call of its own. It performs the steps of
// kv/server/async_locks.go (T35). If the sweep fails, the client sees a broken connection.
func (f *front) handleSingle(req request.Request, answer func(resp any)) {
	f.handle(req, func(first any) {
		resp, ok := first.(request.Response)
		if !ok {
			answer(first)
			return
		}
		sweep := commands.SweepBeforeAnswer(req, resp)
		if sweep == nil {
			answer(resp)
			return
		}
		sweeper := &client{c: f.s.c, p: f.s.p, rng: f.rng, singleCalls: true}
		sweeper.spawn(runTimeout, func(t *thread) {
			if t.sweep(sweep) {
				f.handle(req, answer)
			} else {
				answer(nil)
			}
		})
	})
}
