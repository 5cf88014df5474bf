//go:build e2e || racetest || clients

package tester

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// processCluster has a process for each server, and one for each program that is killed.
type processCluster struct {
	*process.Cluster
	gateway  *process.Process
	tap      *process.Tap
	access   Access
	security rpc.Security
	// mu keeps Err from taking a process that an outage has ended for one that has crashed.
	mu   sync.Mutex
	down *process.Process
}

// processes returns the Starter of clusters of a binary.
func processes(bin string) Starter {
	return func(t testing.TB, s Shape, logs string) Cluster {
		config, files := filepath.Join(logs, "store.toml"), s.Certificate(t)
		require.NoError(t, os.WriteFile(config, []byte(s.StoreConfig()), 0o600))
		c := &processCluster{tap: process.NewTap(t, "unused")}
		setup := process.Setup{
			Schedulers: 1, Stores: s.Stores, StoreFlags: []string{"--config", config}, Members: files, Client: files, Tap: c.tap,
		}
		if s.Cores != 0 {
			setup.StoreEnv = []string{fmt.Sprint("GOMAXPROCS=", s.Cores)}
		}
		if s.Previous {
			releases := feature.Releases()
			c.Cluster = setup.Start(t, process.ReleaseBinary(t, releases[len(releases)-2].Commit))
			for _, p := range slices.Concat(c.Schedulers, c.Stores[1:]) {
				p.Stop()
				p.Bin = bin
				p.Start()
			}
			c.WaitSettled()
		} else {
			c.Cluster = setup.Start(t, bin)
		}
		c.tap.Delay(s.Delay.Duration())
		c.tap.DelayAnswers(process.SchedulerPorts, s.LateScheduler.Duration())
		c.tap.DelayAnswers(process.StorePorts, s.LateStores.Duration())
		var err error
		c.security, err = rpc.NewSecurity(files, zap.NewNop())
		require.NoError(t, err)
		addr := process.FreeAddresses(t, 1)[0]
		args := []string{"http", "--pd", c.PD(), "--addr", addr}
		if files.Enabled() {
			args = append(args, "--cacert", files.CA, "--cert", files.Cert, "--key", files.Key)
		}
		c.gateway = process.Start(t, filepath.Join(logs, "gateway.log"), bin, args...)
		c.access = NewAccess(c.PD(), c.security.URL(addr), files)
		t.Cleanup(func() { c.stop(t, logs) })
		return c
	}
}

// stop keeps the logs. Servers that measure their coverage write it only at an orderly end.
func (c *processCluster) stop(t testing.TB, logs string) {
	for _, p := range c.all() {
		if os.Getenv("GOCOVERDIR") != "" && !t.Failed() {
			p.Stop()
		}
		save(logs, filepath.Base(p.Log), []byte(p.Output()))
	}
}

func (c *processCluster) all() []*process.Process {
	return append([]*process.Process{c.gateway}, c.Processes()...)
}

func (c *processCluster) Access() Access { return c.access }

func (c *processCluster) Disturb(e Event) (undo func()) {
	store := e.Target % len(c.Stores)
	how, whom, _ := strings.Cut(e.What, "-")
	p := map[string]*process.Process{"": c.Stores[store], "scheduler": c.Scheduler, "gateway": c.gateway}[whom]
	switch how {
	case "cut":
		c.tap.Cut()
		return func() {}
	case "lose":
		c.tap.LoseAnswers(process.StorePorts)
		return func() { c.tap.LoseAnswers(process.StorePorts) }
	case "isolate":
		c.tap.Block(c.Addrs[store])
		return c.tap.Unblock
	case "pause":
		p.Suspend()
		return p.Resume
	}
	c.mu.Lock()
	c.down = p
	c.mu.Unlock()
	map[string]func(){"stop": p.Stop, "kill": p.Kill}[how]()
	return func() {
		p.Start()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.down = nil
	}
}

func (c *processCluster) Goroutines() string {
	pages := []string{c.security.URL(c.PD()) + api.OwnPrefix + "/debug/stacks"}
	for _, addr := range c.Status {
		pages = append(pages, c.security.URL(addr)+"/debug/stacks")
	}
	var all bytes.Buffer
	for _, url := range pages {
		page, _ := c.Request("GET", url, "")
		fmt.Fprintf(&all, "%s\n\n%s\n\n", url, page)
	}
	return all.String()
}

func (c *processCluster) Err() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.all() {
		if _, report, found := strings.Cut(p.Output(), "WARNING: DATA RACE"); found {
			err = errors.Join(err, fmt.Errorf("%s has a data race: %.4000s", filepath.Base(p.Log), report))
		} else if p != c.down && !p.Running() {
			err = errors.Join(err, fmt.Errorf("%s shows why its process has ended", filepath.Base(p.Log)))
		}
	}
	return err
}

const asInterpreter = "SHOAL_TESTER_INTERPRETS"

// With asInterpreter, the test's binary reads a Job, and writes a Record on each line.
func init() {
	if os.Getenv(asInterpreter) == "" {
		return
	}
	var job Job
	var mu sync.Mutex
	err := json.NewDecoder(os.Stdin).Decode(&job)
	if err == nil {
		err = Interpret(context.Background(), job, func(r Record) {
			mu.Lock()
			defer mu.Unlock()
			_ = json.NewEncoder(os.Stdout).Encode(r) // fails only if the test has ended
		}, func() {})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Interpret counts the time until the kill from the program's first record.
func (c *processCluster) Interpret(ctx context.Context, job Job, report func(Record), finished func()) error {
	if job.Program.Kill == 0 {
		return Interpret(ctx, job, report, finished)
	}
	ctx, kill := context.WithCancel(ctx)
	defer kill()
	text, _ := json.Marshal(job) // plain data
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env, cmd.Stdin, cmd.Stderr = append(os.Environ(), asInterpreter+"=1"), bytes.NewReader(text), &stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	arm := sync.OnceFunc(func() { time.AfterFunc(job.Program.Kill.Duration(), kill) })
	for records := json.NewDecoder(bufio.NewReader(stdout)); ; arm() {
		var r Record
		if records.Decode(&r) != nil { // the kill may cut the last line
			break
		}
		report(r)
	}
	_, _ = io.Copy(io.Discard, stdout)
	if cmd.Wait() != nil && ctx.Err() == nil || bytes.Contains(stderr.Bytes(), []byte("DATA RACE")) {
		return fmt.Errorf("%v: %.4000s", cmd.ProcessState, &stderr)
	}
	return nil
}
