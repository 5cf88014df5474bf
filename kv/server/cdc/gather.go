package cdc

import (
	"sync"
	"time"
)

const (
	// gatherWindow is how long reports wait for others while a store applies many writes. Otherwise each apply
	// round would wake the machine, a sender and the client, which costs more than the rows.
	gatherWindow = 5 * time.Millisecond
	// fewRounds is the number of apply rounds in a window that do not wait. A lone transaction needs up to four:
	// the prewrites and the commits of its primary key and of the others.
	fewRounds = 4
)

// gatherer decides when the reports of apply rounds wake the machine: at once while they are few, and once
// per window while they are many. It has no timer while nothing is applied.
type gatherer struct {
	wake func()

	mu sync.Mutex
	// rounds counts the rounds of the present window, which has a timer if open is set. busy is set if the last
	// window had more than fewRounds.
	rounds     int
	open, busy bool
}

// reported means that the reports of a round are queued.
func (g *gatherer) reported() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.rounds++; !g.waits() {
		g.wake()
	}
	if !g.open {
		g.open = true
		time.AfterFunc(gatherWindow, g.endWindow)
	}
}

// waits reports whether the last round of the present window waits for its end.
func (g *gatherer) waits() bool { return g.busy && g.rounds > 0 || g.rounds > fewRounds }

func (g *gatherer) endWindow() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.waits() {
		g.wake()
	}
	g.busy, g.rounds = g.rounds > fewRounds, 0
	if g.open = g.busy; g.open {
		time.AfterFunc(gatherWindow, g.endWindow)
	}
}
