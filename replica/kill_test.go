//go:build e2e

package replica_test

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/boltstore"
	"github.com/shoal-kv/shoal/replica/filesnap"
)

// hostVariable is set in a child process: the directory and the addresses of its host.
const hostVariable = "REPLICA_TEST_HOST"

// storesVariable is set in a child process whose host uses bbolt and snapshot files.
const storesVariable = "REPLICA_TEST_STORES"

// useStores gives a host bbolt and snapshot files in its directory. They stay open until the process ends.
func useStores(t *testing.T, c *replica.Config) {
	bolt, err := boltstore.Open(filepath.Join(c.Dir, "raft.db"))
	require.NoError(t, err)
	c.Log, c.Stable = bolt, bolt
	c.Snapshots, err = filesnap.Open(filepath.Join(c.Dir, "snapshots"))
	require.NoError(t, err)
}

// openHost is replica.Open, with the stores that storesVariable selects.
func openHost(t *testing.T, dir string, members []string, m replica.StateMachine) (*replica.Group, error) {
	if os.Getenv(storesVariable) == "" {
		return replica.OpenOrFound(dir, members[0], members, m)
	}
	c := replica.Config{Dir: dir, Addr: members[0], New: func(uint64) replica.StateMachine { return m }}
	c.SnapshotBytes = 1
	useStores(t, &c)
	h, err := replica.Start(c)
	require.NoError(t, err)
	return h.CreateOrFound(t.Context(), 1, members)
}

// runHost is a host in a process of its own, with clients that append different words. It prints how each
// word ended, what its reads have seen, and, when its input ends, all words of the list. Some clients send a
// word again until they know that it was applied.
func runHost(t *testing.T, args []string) {
	l := new(list)
	g, err := openHost(t, args[0], args[1:], replica.JSON(l))
	require.NoError(t, err)
	stopped, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for client := range 5 {
		clients.Go(func() {
			id, options := uint64(0), []replica.Option(nil)
			if client%2 == 0 {
				for id == 0 {
					id, _ = g.RegisterClient(t.Context())
				}
			}
			for i := uint64(1); stopped.Err() == nil; i++ {
				word := fmt.Sprintf("%d.%d.%d", os.Getpid(), client, i)
				if id != 0 {
					options = []replica.Option{replica.Once(id, i)}
				}
				for again := true; again; {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					r, err := g.Apply(ctx, []byte(word), options...)
					cancel()
					if again = id != 0 && err != nil; !again {
						fmt.Println(replica.OutcomeOf(err), word, r.Index)
					}
				}
			}
		})
	}
	go func() {
		for stopped.Err() == nil {
			began := time.Now().UnixNano()
			if s, err := g.Read(stopped, replica.Leased, nil); err == nil {
				fmt.Println("read", began, s.Applied)
			}
			time.Sleep(time.Millisecond)
		}
	}()
	_, _ = io.Copy(io.Discard, os.Stdin)
	stop()
	clients.Wait()
	fmt.Println("quiet")
	_, err = g.Read(t.Context(), replica.Linearizable, func() { fmt.Println("list", strings.Join(l.All, " ")) })
	require.NoError(t, err)
	<-t.Context().Done() // the other hosts need a majority; the parent ends the process
}

// process is a host's process, as its parent sees it.
type process struct {
	cmd   *exec.Cmd
	stdin io.Closer
	lines chan string
}

func startHost(t *testing.T, dir, addr string, addrs, env []string) *process {
	args := []string{filepath.Join(dir, addr), addr}
	for _, a := range addrs {
		if a != addr {
			args = append(args, a)
		}
	}
	return startChild(t, "TestOutcomes", args, env)
}

// startChild runs a test in a child process, which finds args in hostVariable.
func startChild(t *testing.T, test string, args, env []string) *process {
	p := &process{cmd: exec.Command(os.Args[0], "-test.run=^"+test+"$"), lines: make(chan string, 1<<20)}
	p.cmd.Env = slices.Concat(os.Environ(), env, []string{hostVariable + "=" + strings.Join(args, " ")})
	stdin, err := p.cmd.StdinPipe()
	require.NoError(t, err)
	p.stdin = stdin
	stdout, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, p.cmd.Start())
	go func() {
		defer close(p.lines)
		r := bufio.NewReader(stdout)
		for {
			line, err := r.ReadString('\n')
			if err != nil {
				return // an incomplete line says nothing
			}
			p.lines <- strings.TrimSpace(line)
		}
	}()
	t.Cleanup(p.kill)
	return p
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// moment is the time at which a command was known to be acknowledged.
type moment struct {
	at    int64
	index uint64
}

// checkRead checks a read, which has a time before it began and the number of commands that it has seen.
func checkRead(t *testing.T, acknowledged []moment, text string) {
	var began int64
	var seen uint64
	_, err := fmt.Sscan(text, &began, &seen)
	require.NoError(t, err)
	next, _ := slices.BinarySearchFunc(acknowledged, began, func(m moment, at int64) int { return cmp.Compare(m.at, at) })
	if next > 0 {
		require.GreaterOrEqual(t, seen, acknowledged[next-1].index, "a read missed a command that was acknowledged before")
	}
}

// Hosts are killed and stopped while clients append words. Each word that was reported as applied is in the
// list once, none that was rejected, and all hosts have the same list. No read misses a word that was
// acknowledged before it began, also on a leader that was stopped and continues.
func TestOutcomes(t *testing.T) {
	if args := strings.Fields(os.Getenv(hostVariable)); len(args) > 0 {
		runHost(t, args)
		return
	}
	t.Run("default stores", func(t *testing.T) { checkOutcomes(t, nil) })
	t.Run("bbolt and files", func(t *testing.T) { checkOutcomes(t, []string{storesVariable + "=1"}) })
}

func checkOutcomes(t *testing.T, env []string) {
	t.Parallel()
	dir, addrs := t.TempDir(), addresses(t, 3)
	outcomes := make(map[string][]string)
	acknowledged := []moment{{}} // in the order of time
	note := func(line string) (kind string) {
		kind, rest, _ := strings.Cut(line, " ")
		if kind == "read" {
			checkRead(t, acknowledged, rest)
			return kind
		}
		if kind != "list" {
			word, index, _ := strings.Cut(rest, " ")
			if n, _ := strconv.ParseUint(index, 10, 64); n > acknowledged[len(acknowledged)-1].index {
				acknowledged = append(acknowledged, moment{time.Now().UnixNano(), n})
			}
			rest = word
		}
		outcomes[kind] = append(outcomes[kind], rest)
		return kind
	}
	// await reads a host's lines until one of this kind has come n times.
	await := func(p *process, kind string, n int) {
		for n > 0 {
			line, ok := <-p.lines
			require.True(t, ok, "the host has ended")
			if note(line) == kind {
				n--
			}
		}
	}
	hosts := make([]*process, len(addrs))
	for i, addr := range addrs {
		hosts[i] = startHost(t, dir, addr, addrs, env)
	}
	for _, p := range hosts {
		await(p, "applied", 100)
	}
	for i, addr := range addrs { // one of them leads
		hosts[i].kill()
		for line := range hosts[i].lines {
			note(line)
		}
		await(hosts[(i+1)%3], "applied", 100)
		hosts[i] = startHost(t, dir, addr, addrs, env)
		await(hosts[i], "applied", 100)
		require.NoError(t, hosts[i].cmd.Process.Signal(syscall.SIGSTOP))
		await(hosts[(i+2)%3], "applied", 100)
		require.NoError(t, hosts[i].cmd.Process.Signal(syscall.SIGCONT))
	}
	for _, p := range hosts { // all at once
		require.NoError(t, p.cmd.Process.Kill())
	}
	for i, addr := range addrs {
		for line := range hosts[i].lines {
			note(line)
		}
		hosts[i].kill()
		hosts[i] = startHost(t, dir, addr, addrs, env)
	}
	for _, p := range hosts {
		await(p, "applied", 20)
	}
	for _, p := range hosts {
		require.NoError(t, p.stdin.Close())
	}
	for _, p := range hosts {
		await(p, "quiet", 1)
	}
	for _, p := range hosts {
		await(p, "list", 1)
	}
	words := strings.Fields(outcomes["list"][0])
	t.Log(len(words), "words;", len(outcomes["rejected"]), "rejected,", len(outcomes["undetermined"]), "undetermined")
	require.Len(t, outcomes["list"], 3)
	// A host may have read its list while others were still appending.
	for _, l := range outcomes["list"] {
		other := strings.Fields(l)
		n := min(len(words), len(other))
		require.Equal(t, words[:n], other[:n])
		if len(other) > len(words) {
			words = other
		}
	}
	times := make(map[string]int)
	for _, w := range words {
		times[w]++
		require.Equal(t, 1, times[w], "%s was applied again", w)
	}
	require.Greater(t, len(outcomes["applied"]), 900)
	for _, w := range outcomes["applied"] {
		require.Equal(t, 1, times[w], "%s is lost", w)
	}
	require.False(t, slices.ContainsFunc(outcomes["rejected"], func(w string) bool { return times[w] > 0 }))
}
