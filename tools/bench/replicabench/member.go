package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// memberCommand is the first argument of a process that is a member.
const memberCommand = "member"

// library is one member, with its replicas of all groups.
type library interface {
	// leads reports whether this member leads a group, and whether it knows any leader.
	leads(group uint64) (here, known bool)
	// apply replicates a command. The member leads the group.
	apply(ctx context.Context, group uint64, command []byte) error
}

// setup is what a member starts with. Groups are numbered from 1.
type setup struct {
	self   int
	addrs  []string
	dir    string
	groups uint64
}

var libraries = map[string]func(setup) (library, error){
	"replica": startReplica, "replica-bbolt": startReplicaOnBolt,
	"raft-wal": startRaftWAL, "raft-boltdb": startRaftBolt, "dragonboat": startDragonboat,
}

// commandBytes is the size of a command.
const commandBytes = 128

// counter is the state machine of all libraries. Its result is the number of commands.
type counter struct{ N uint64 }

func (c *counter) count() uint64 { c.N++; return c.N }

// runMember obeys orders until its input ends.
func runMember(args []string) error {
	s := setup{addrs: strings.Split(args[3], ","), dir: args[4]}
	s.groups, _ = strconv.ParseUint(args[1], 10, 64) // the numbers are this program's own
	s.self, _ = strconv.Atoi(args[2])
	answers := json.NewEncoder(os.Stdout)
	os.Stdout = os.Stderr // some libraries print there
	lib, err := libraries[args[0]](s)
	if err != nil {
		return answers.Encode(result{Failure: err.Error()})
	}
	for group := range s.groups {
		for known := false; !known; _, known = lib.leads(group + 1) {
			time.Sleep(10 * time.Millisecond)
		}
	}
	if err := answers.Encode(result{}); err != nil {
		return err
	}
	for orders := json.NewDecoder(os.Stdin); ; {
		var o order
		if err := orders.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := answers.Encode(s.measure(lib, o)); err != nil {
			return err
		}
	}
}

// measure runs the clients of those groups that this member leads.
func (s *setup) measure(lib library, o order) result {
	ctx, cancel := context.WithTimeout(context.Background(), o.Duration)
	defer cancel()
	if o.Profile != "" {
		f, err := os.Create(fmt.Sprintf("%s-%d.pprof", o.Profile, s.self))
		if err != nil {
			return result{Failure: err.Error()}
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return result{Failure: err.Error()}
		}
		defer pprof.StopCPUProfile()
	}
	before := cpuTime()
	var clients sync.WaitGroup
	var mu sync.Mutex // guards failure and all
	var failure string
	all := newHistogram()
	for i := range o.Clients {
		group := uint64(i)%s.groups + 1
		if here, _ := lib.leads(group); !here {
			continue
		}
		clients.Go(func() {
			own, err := client(ctx, lib, group)
			mu.Lock()
			defer mu.Unlock()
			all.Merge(own)
			if err != nil {
				failure = fmt.Sprintf("group %d: %v", group, err)
			}
		})
	}
	<-ctx.Done()
	cpu := cpuTime() - before
	clients.Wait()
	return result{Failure: failure, CPU: cpu, Latencies: all.Export()}
}

// client applies one command after the other, and returns their latencies in microseconds. The last one may
// end after ctx, and does not count.
func client(ctx context.Context, lib library, group uint64) (*hdrhistogram.Histogram, error) {
	latencies, command := newHistogram(), make([]byte, commandBytes)
	for {
		began := time.Now()
		err := lib.apply(context.Background(), group, command)
		switch {
		case ctx.Err() != nil:
			return latencies, nil
		case err != nil:
			return latencies, err
		}
		_ = latencies.RecordValue(time.Since(began).Microseconds()) // beyond a minute it is an error
	}
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
