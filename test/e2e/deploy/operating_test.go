//go:build e2e

package deploy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// trouble is a state of the cluster for which one of the pages has a command.
type trouble struct {
	before string // part of the command
	// make creates the state, and replaces names in the commands by the ones here.
	make func(b block) block
}

// troubles are in the order of the pages.
func (l *lab) troubles() []trouble {
	return []trouble{
		{"--store 1", func(b block) block {
			b.script = strings.ReplaceAll(b.script, "--store 1", fmt.Sprint("--store ", l.store("10.0.0.1:20160").Store.Id))
			return b
		}},
		{"pprof", func(b block) block {
			run(l.t, l.machines[0], `sed -i '/^\[server\]/a enable-pprof = true' /etc/shoal/store.toml
systemctl restart shoal-store`)
			return b
		}},
		{`10.0.0.1\1`, func(b block) block {
			for i, m := range l.machines {
				l.ip(int(m.(host)), fmt.Sprintf("address add 10.0.0.1%d/24 dev eth0", i+1))
			}
			return b
		}},
		{"consistency-check", func(b block) block {
			l.moveBack()
			return b
		}},
		{"--lost-stores 2,3", func(b block) block {
			one, other := l.loseMajority()
			b.script = strings.NewReplacer("2,3", one+","+other, "delete 2 ", "delete "+one+" ", "delete 3 ",
				"delete "+other+" ").
				Replace(b.script)
			return b
		}},
		{"--force-new-cluster", func(b block) block {
			// The next block uses the second machine's store, which has lost its data.
			run(l.t, l.machines[1], "[ -e "+usualState+"/shoal-store.pid ] || "+
				"{ rm -r /var/lib/shoal/store; systemctl start shoal-store; }")
			l.kill("shoal-scheduler", 2, 5)
			return b
		}},
		{"scheduler recover", func(b block) block {
			require.Eventually(l.t, l.recordsLosses, patience, time.Second)
			l.kill("shoal-scheduler", 1)
			run(l.t, l.machines[0], "rm -r /var/lib/shoal/scheduler")
			return b
		}},
	}
}

// moveBack gives the machines the addresses that the next page uses.
func (l *lab) moveBack() {
	for _, step := range []block{
		{script: "systemctl stop shoal-http shoal-store shoal-scheduler\n" +
			`sed -i 's/10.0.0.1\([0-9]\):/10.0.0.\1:/g' /etc/shoal/*.toml`, machines: []int{1, 2, 4, 5}},
		{script: "systemctl start shoal-scheduler", machines: []int{1, 2, 5}},
		{script: "systemctl start shoal-store", machines: []int{1, 2, 4, 5}},
		{script: "systemctl start shoal-http", machines: []int{1, 2, 5}},
		{script: "export SHOAL_PD=10.0.0.1:2379,10.0.0.2:2379,10.0.0.5:2379", machines: []int{1}},
	} {
		step.runOn(l.t, l.machines)
	}
}

// kill permanently ends a service on some machines.
func (l *lab) kill(service string, machines ...int) {
	for _, n := range machines {
		run(l.t, l.machines[n-1], "kill -9 $(cat "+usualState+"/"+service+".pid)")
	}
}

// region is the first region, which the page calls 2. If stores start together, another object may have this
// ID.
type region struct {
	ID    uint64 `json:"id"`
	Peers []struct {
		StoreID uint64 `json:"store_id"`
	} `json:"peers"`
}

func (l *lab) region() (r region) {
	require.NoError(l.t, json.Unmarshal([]byte(run(l.t, l.machines[0], "shoal ctl region --key hello -o json")), &r))
	return r
}

// loseMajority kills two of the stores that have the first region, but not the one on the first machine, and
// returns their IDs.
func (l *lab) loseMajority() (string, string) {
	region := l.region()
	var lost []string
	for _, p := range region.Peers {
		store := l.store(strconv.FormatUint(p.StoreID, 10))
		number, _, _ := strings.Cut(strings.TrimPrefix(store.Store.Address, "10.0.0."), ":")
		n, err := strconv.Atoi(number)
		require.NoError(l.t, err)
		if n > 1 && len(lost) < 2 {
			l.kill("shoal-store", n)
			lost = append(lost, strconv.FormatUint(p.StoreID, 10))
		}
	}
	require.Len(l.t, lost, 2, "%v", region)
	l.lost = lost
	return lost[0], lost[1]
}

// recordsLosses reports whether the first store has recorded that the lost stores do not return. It asks the
// schedulers every few seconds.
func (l *lab) recordsLosses() bool {
	var r registration.Record
	require.NoError(l.t, json.Unmarshal([]byte(run(l.t, l.machines[0], "cat /var/lib/shoal/store/CLUSTER")), &r))
	return !slices.ContainsFunc(r.Stores, func(s *metapb.Store) bool {
		return slices.Contains(l.lost, strconv.FormatUint(s.Id, 10)) && !s.PhysicallyDestroyed
	})
}

// store returns the scheduler's information about a store.
func (l *lab) store(name string) (store api.Store) {
	out := run(l.t, l.machines[0], "shoal ctl store "+name+" -o json")
	require.NoError(l.t, json.Unmarshal([]byte(out), &store))
	return store
}

// operate runs a block until it succeeds: the page says what may take some time.
func (l *lab) operate(b block) {
	if b.interrupted {
		l.interrupt(b)
		return
	}
	if len(b.machines) > 1 {
		b.runOn(l.t, l.machines)
		return
	}
	if strings.Contains(b.script, "region 2\n") || strings.Contains(b.script, "check 2 ") {
		id := strconv.FormatUint(l.region().ID, 10)
		b.script = strings.NewReplacer("region 2\n", "region "+id+"\n", "check 2 ", "check "+id+" ").Replace(b.script)
	}
	becomes(l.t, l.machines[b.machines[0]-1], b.script)
}

// interrupt runs a server in the foreground until the tools find its cluster, and starts it again if it was
// rejected at first. Then it sends Ctrl-C, and starts the service.
func (l *lab) interrupt(b block) {
	require.Eventually(l.t, func() bool { return l.foreground(b) }, patience, time.Second, b.script)
	run(l.t, l.machines[0], "systemctl start shoal-scheduler")
	becomes(l.t, l.machines[0], "shoal ctl region --key hello") // when the stores have reported their regions
}

// foreground runs the server once, and reports whether it served.
func (l *lab) foreground(b block) bool {
	first, out := l.machines[0], bytes.Buffer{}
	cmd := first.command(l.t.Context(), b.script)
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	require.NoError(l.t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			l.t.Logf("%v: %s", err, out.String())
			return false
		default:
		}
		if _, err := try(first, "shoal ctl --timeout 1s --pd 10.0.0.1:2379 store"); err == nil {
			require.NoError(l.t, syscall.Kill(-cmd.Process.Pid, syscall.SIGINT))
			<-ended // when all processes that wrote to out have ended
			return true
		}
	}
}
