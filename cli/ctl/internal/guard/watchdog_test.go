package guard

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWhenTheWatchdogSignals(t *testing.T) {
	const ttl = 10 * time.Second
	for name, tc := range map[string]struct {
		// act runs a second after the start.
		act        func(orders chan order, start time.Time)
		term, kill time.Duration
	}{
		"no renewal":  {func(chan order, time.Time) {}, 7 * time.Second, 9 * time.Second},
		"one renewal": {func(c chan order, _ time.Time) { c <- order{Renewed: time.Now()} }, 8 * time.Second, 10 * time.Second},
		"lost lock":   {func(c chan order, at time.Time) { c <- order{Renewed: at, Lost: true} }, time.Second, 3 * time.Second},
		"dead holder": {func(c chan order, _ time.Time) { close(c) }, time.Second, 3 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			start, orders, ended := time.Now(), make(chan order), make(chan Result, 1)
			var times []time.Duration
			w := watchdog{ttl: ttl, renewed: start, signal: func(s syscall.Signal) {
				times = append(times, time.Since(start))
				if s == syscall.SIGKILL {
					ended <- Result{}
				}
			}}
			time.AfterFunc(time.Second, func() { tc.act(orders, start) })
			require.True(t, w.run(orders, ended).Aborted, name)
			require.Equal(t, []time.Duration{tc.term, tc.kill}, times, name)
		})
	}
}
