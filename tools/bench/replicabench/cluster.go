package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const members = 3

// cluster is three processes of one library.
type cluster struct {
	dir     string
	members []*process
}

type process struct {
	cmd     *exec.Cmd
	orders  io.WriteCloser
	answers *json.Decoder
}

// order is what the members should do next: run a number of clients for some time, all members together.
type order struct {
	Clients  int
	Duration time.Duration
	// Profile, unless empty, is where the members write their CPU profiles; each adds its number.
	Profile string
}

// result is what the clients of one member have measured, or those of all members together. Without clients,
// only CPU and Duration have a meaning.
type result struct {
	Failure   string
	Duration  time.Duration
	CPU       time.Duration
	Latencies *hdrhistogram.Snapshot
}

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, int64(time.Minute/time.Microsecond), 2)
}

func (r *result) histogram() *hdrhistogram.Histogram { return hdrhistogram.Import(r.Latencies) }

// rate returns the commands a second.
func (r *result) rate() float64 { return float64(r.histogram().TotalCount()) / r.Duration.Seconds() }

// quantile returns a latency in milliseconds.
func (r *result) quantile(q float64) float64 { return float64(r.histogram().ValueAtQuantile(q)) / 1000 }

// cpuPerCommand returns the CPU time of a command in microseconds, in all processes and with the clients.
func (r *result) cpuPerCommand() float64 {
	return float64(r.CPU.Microseconds()) / max(1, float64(r.histogram().TotalCount()))
}

// startCluster starts three members of a build of this program, and returns when all groups have a leader.
func startCluster(program, library string, groups int, parent string) (_ *cluster, err error) {
	c := &cluster{}
	if c.dir, err = os.MkdirTemp(parent, "replicabench-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	addrs, err := freeAddresses()
	if err != nil {
		return nil, err
	}
	for i := range members {
		p := &process{cmd: exec.Command(program, memberCommand, library, strconv.Itoa(groups), strconv.Itoa(i),
			strings.Join(addrs, ","), filepath.Join(c.dir, strconv.Itoa(i)))}
		p.cmd.Stderr = os.Stderr
		if p.orders, err = p.cmd.StdinPipe(); err != nil {
			return nil, err
		}
		out, err := p.cmd.StdoutPipe()
		if err != nil {
			return nil, err
		}
		p.answers = json.NewDecoder(out)
		if err := p.cmd.Start(); err != nil {
			return nil, err
		}
		c.members = append(c.members, p)
	}
	return c, c.ready()
}

// ready waits until each member knows the leaders, and loads all groups for a moment.
func (c *cluster) ready() error {
	for _, p := range c.members {
		var r result
		if err := p.answers.Decode(&r); err != nil {
			return fmt.Errorf("a member has not started: %w", err)
		}
		if r.Failure != "" {
			return errors.New(r.Failure)
		}
	}
	_, err := c.load(order{Clients: 16, Duration: time.Second / 2})
	return err
}

// freeAddresses returns addresses on which nothing listens.
func freeAddresses() (addrs []string, err error) {
	for range members {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs, nil
}

// restAfter is the time without commands before idle groups are measured, in which they may come to rest.
const restAfter = 15 * time.Second

// load lets the members measure together.
func (c *cluster) load(o order) (result, error) {
	if o.Clients == 0 {
		time.Sleep(restAfter)
	}
	for _, p := range c.members {
		if err := json.NewEncoder(p.orders).Encode(o); err != nil {
			return result{}, err
		}
	}
	all, latencies := result{Duration: o.Duration}, newHistogram()
	for _, p := range c.members {
		var r result
		if err := p.answers.Decode(&r); err != nil {
			return result{}, fmt.Errorf("a member has ended: %w", err)
		}
		if r.Failure != "" {
			return result{}, errors.New(r.Failure)
		}
		all.CPU += r.CPU
		latencies.Merge(r.histogram())
	}
	all.Latencies = latencies.Export()
	if o.Clients > 0 && latencies.TotalCount() == 0 {
		return result{}, errors.New("no command was applied: have the leaders changed?")
	}
	return all, nil
}

// close kills the members, and deletes their data.
func (c *cluster) close() {
	for _, p := range c.members {
		_ = p.cmd.Process.Kill()
	}
	for _, p := range c.members {
		_ = p.cmd.Wait()
	}
	_ = os.RemoveAll(c.dir)
}
