//go:build e2e

package robustness

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// address matches an address on which a process of these tests listens.
var address = regexp.MustCompile(`127\.\d+\.\d+\.\d+:\d+`)

// machine is a scheduler and a store that move together.
type machine struct{ scheduler, store *process.Process }

func (m machine) stop() {
	m.store.Stop()
	m.scheduler.Stop()
}

func (m machine) start() {
	m.scheduler.Start()
	m.store.Start()
}

// addresses returns the addresses on which the machine's processes listen, in the order of their flags.
func (m machine) addresses() (list []string) {
	for _, p := range []*process.Process{m.scheduler, m.store} {
		for i, flag := range p.Args[:len(p.Args)-1] {
			switch flag {
			case "--client-urls", "--peer-urls", "--addr", "--status-addr":
				list = append(list, address.FindString(p.Args[i+1]))
			}
		}
	}
	return list
}

// TestMovedMachines gives new addresses to all machines of a cluster at once: each gets those of the next
// machine. At full size they also move to unused addresses, three times one by one and three times at once.
// The cluster continues with its data.
func TestMovedMachines(t *testing.T) {
	mostlyWaits(t)
	c := process.StartGroup(t, process.Binary(t), 3, 3)
	machines := make([]machine, len(c.Stores))
	for i := range machines {
		machines[i] = machine{c.Schedulers[i], c.Stores[i]}
	}
	written := 0
	check := func() {
		t.Helper()
		require.Eventually(t, c.AllSchedulersUp, 2*time.Minute, 100*time.Millisecond)
		c.WaitSettled()
		for i := range written {
			require.Equal(t, fmt.Sprintln(i), c.Run("ctl", "kv", "get", fmt.Sprint("key", i)))
		}
		c.Run("ctl", "kv", "put", fmt.Sprint("key", written), fmt.Sprint(written))
		written++
		missing := ""
		ok := assert.Eventually(t, func() bool { // a scheduler registers its address after its start
			registered := c.Run("ctl", "member") + c.Run("ctl", "store", "-o", "json")
			for _, m := range machines {
				for _, missing = range m.addresses() {
					if !strings.Contains(registered, missing) {
						return false
					}
				}
			}
			return true
		}, 2*time.Minute, 100*time.Millisecond)
		require.True(t, ok, "%s is not registered", missing)
	}
	allAtOnce := func(moved map[string]string) {
		for _, m := range machines {
			m.stop()
		}
		c.Readdress(moved)
		for _, m := range machines {
			m.start()
		}
		check()
	}
	check()
	moved := make(map[string]string)
	for i, m := range machines {
		next := machines[(i+1)%len(machines)].addresses()
		for j, from := range m.addresses() {
			moved[from] = next[j]
		}
	}
	allAtOnce(moved)

	for round := range size.Pick(0, 3) {
		host := func(n int) string { return fmt.Sprintf("127.0.%d.%d:", 1+round, n) }
		to := func(m machine, host string) map[string]string {
			moved := make(map[string]string)
			for _, from := range m.addresses() {
				_, port, _ := strings.Cut(from, ":")
				moved[from] = host + port
			}
			return moved
		}
		for i, m := range machines {
			m.stop()
			c.Readdress(to(m, host(1+i)))
			m.start()
			check()
		}
		moved := make(map[string]string)
		for i, m := range machines {
			for from, at := range to(m, host(101+i)) {
				moved[from] = at
			}
		}
		allAtOnce(moved)
	}
}
