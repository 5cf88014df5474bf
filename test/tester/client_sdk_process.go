package tester

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

// A client of sdk/ runs in a process of its own, which performs single calls and steps for the interpreter.
// So the rules for their results stand only in Go. Both sides write a JSON object on each line. The first
// order with an ID begins a call, and an event "end" ends it. In between, the process reports each "run" of a
// function and each "batch" of a watch, and answers each step of a function with "step".

// sdkCommands run in the root of the checkout, after sdk/check.sh.
var sdkCommands = map[string][]string{
	pythonClient:     {"bin/sdk/venv/bin/python", "-B", "sdk/python/tests/for_tester.py", "blocking"},
	asyncioClient:    {"bin/sdk/venv/bin/python", "-B", "sdk/python/tests/for_tester.py", "asyncio"},
	typescriptClient: {"node", "sdk/typescript/dist/test/tester.js"},
}

func isSDK(client string) bool { return sdkCommands[client] != nil }

// order has the fields of a line for the process. Bytes are base64, large integers are strings, and times
// are seconds.
type order map[string]any

// sdkEvent is a line from the process.
type sdkEvent struct {
	ID    int    `json:"id"`
	Event string `json:"event"`
	// Error is the name of an exception's class.
	Error string `json:"error"`
	Text  string `json:"text"`

	Rows      []httpRow `json:"rows"`
	Timestamp uint64    `json:"timestamp,string"`
	Lease     string    `json:"lease"`
}

type sdkError struct{ class, text string }

func (e sdkError) Error() string { return e.class + ": " + e.text }

func (e sdkEvent) err() error {
	if e.Error == "" {
		return nil
	}
	return sdkError{e.Error, e.Text}
}

type sdkProcess struct {
	stdin io.WriteCloser
	// stderr may be read after exited is closed.
	stderr  bytes.Buffer
	exited  chan struct{}
	sending sync.Mutex

	mu     sync.Mutex
	lastID int
	calls  map[int]*sdkCall
}

func startSDK(ctx context.Context, client string, a Access) (*sdkProcess, error) {
	p := &sdkProcess{exited: make(chan struct{}), calls: map[int]*sdkCall{}}
	access, _ := json.Marshal(a) // plain data
	cmd := exec.CommandContext(ctx, sdkCommands[client][0], sdkCommands[client][1:]...)
	cmd.Dir, cmd.Stderr = "../..", &p.stderr
	cmd.Env = append(os.Environ(), "PYTHONPATH=sdk/python/src", "SHOAL_ACCESS="+string(access))
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if p.stdin, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.exited)
		p.deliver(json.NewDecoder(stdout))
		_ = p.stdin.Close()
		_ = cmd.Wait() // the calls report the process's stderr
	}()
	return p, nil
}

func (p *sdkProcess) deliver(events *json.Decoder) {
	for {
		var e sdkEvent
		if err := events.Decode(&e); err != nil {
			return
		}
		p.mu.Lock()
		c := p.calls[e.ID]
		if e.Event == "end" {
			delete(p.calls, e.ID)
		}
		p.mu.Unlock()
		c.events <- e
	}
}

// sdkCall is a call in the process.
type sdkCall struct {
	process *sdkProcess
	id      int
	// events has room for an answer and the end, which is all that arrives without another order.
	events chan sdkEvent
	end    *sdkEvent
	stop   func() bool
}

// begin begins a call in the process. It passes the deadline of ctx as the call's timeout. If ctx is
// cancelled, the process cancels the call as is usual in its language.
func (p *sdkProcess) begin(ctx context.Context, o order) *sdkCall {
	p.mu.Lock()
	p.lastID++
	c := &sdkCall{process: p, id: p.lastID, events: make(chan sdkEvent, 2)}
	p.calls[c.id] = c
	p.mu.Unlock()
	if deadline, ok := ctx.Deadline(); ok && o["timeout"] == nil {
		o["timeout"] = time.Until(deadline).Seconds()
	}
	o["begins"] = true
	c.send(o)
	c.stop = context.AfterFunc(ctx, func() {
		if ctx.Err() == context.Canceled {
			c.send(order{"op": "cancel"})
		}
	})
	return c
}

// call performs a call that has no steps.
func (p *sdkProcess) call(ctx context.Context, o order) (sdkEvent, error) {
	e := p.begin(ctx, o).next()
	return e, e.err()
}

func (c *sdkCall) send(o order) {
	o["id"] = c.id
	c.process.sending.Lock()
	defer c.process.sending.Unlock()
	_ = json.NewEncoder(c.process.stdin).Encode(o) // next notices the end of the process
}

// next returns the next event, or the end again.
func (c *sdkCall) next() (e sdkEvent) {
	if c.end != nil {
		return *c.end
	}
	select {
	case e = <-c.events:
	case <-c.process.exited:
		e = sdkEvent{Event: "end", Error: "the process has ended", Text: c.process.stderr.String()}
	}
	if e.Event == "end" {
		c.end = &e
		c.stop()
	}
	return e
}

func (c *sdkCall) step(o order) (sdkEvent, error) {
	c.send(o)
	e := c.next()
	return e, e.err()
}
