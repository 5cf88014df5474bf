package hashicorp_test

import (
	"bufio"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/shoal-kv/shoal/replica/hashicorp"
	"github.com/shoal-kv/shoal/rpc"
)

// serverVariable is set in a child process: its directory, its address, and the addresses of all servers.
const serverVariable = "HASHICORP_TEST_SERVER"

// runServer is a server of hashicorp/raft whose clients print each acknowledged word.
func runServer(t *testing.T, dir, addr string, addrs []string) {
	snapshots, err := raft.NewFileSnapshotStore(dir, 2, io.Discard)
	require.NoError(t, err)
	store, err := raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
	require.NoError(t, err)
	transport, err := raft.NewTCPTransport(addr, nil, 3, 10*time.Second, io.Discard)
	require.NoError(t, err)
	c := raft.DefaultConfig()
	c.LocalID, c.LogOutput = raft.ServerID(addr), io.Discard
	c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = 20*time.Millisecond, 200, 100
	var members raft.Configuration
	for _, a := range addrs {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(a), Address: raft.ServerAddress(a)})
	}
	require.NoError(t, raft.BootstrapCluster(c, store, store, snapshots, transport, members))
	r, err := raft.NewRaft(c, new(words), store, store, snapshots, transport)
	require.NoError(t, err)
	for client := range 8 {
		go func() {
			for i := 0; ; i++ {
				word := fmt.Sprint(addr, ".", client, ".", i)
				if r.Apply([]byte(word), time.Second).Error() == nil {
					fmt.Println("applied", word)
				} else {
					time.Sleep(10 * time.Millisecond)
				}
			}
		}()
	}
	_, _ = io.Copy(io.Discard, os.Stdin) // until the parent ends
}

// loadAndKill runs three servers, kills them after many commands, and returns the acknowledged words.
func loadAndKill(t *testing.T, dir string, addrs []string) (acknowledged []string) {
	var servers []*exec.Cmd
	var readers sync.WaitGroup
	words := make(chan string)
	for _, addr := range addrs {
		server := exec.CommandContext(within(t), os.Args[0], "-test.run=^"+t.Name()+"$")
		server.Env = append(os.Environ(), fmt.Sprint(serverVariable, "=", filepath.Join(dir, addr), " ", addr, " ",
			strings.Join(addrs, " ")))
		_, err := server.StdinPipe()
		require.NoError(t, err)
		out, err := server.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, server.Start())
		servers = append(servers, server)
		readers.Go(func() {
			for lines := bufio.NewScanner(out); lines.Scan(); {
				if word, ok := strings.CutPrefix(lines.Text(), "applied "); ok {
					words <- word
				}
			}
			_ = server.Wait() // it was killed
		})
	}
	go func() {
		readers.Wait()
		close(words)
	}()
	const enough = 1500
	for word := range words {
		acknowledged = append(acknowledged, word)
		if len(acknowledged) == enough {
			for _, server := range servers {
				require.NoError(t, server.Process.Kill())
			}
		}
	}
	require.GreaterOrEqual(t, len(acknowledged), enough)
	return acknowledged
}

// fingerprint describes all files and folders in a directory, with their times.
func fingerprint(t *testing.T, dir string) (all []string) {
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		var content []byte
		if err == nil && !info.IsDir() {
			content, err = os.ReadFile(path)
		}
		if err == nil {
			all = append(all, fmt.Sprint(path, info.ModTime(), sha256.Sum256(content)))
		}
		return err
	}))
	return all
}

func openServer(t *testing.T, dir, id string) hashicorp.Server {
	store, err := raftboltdb.New(raftboltdb.Options{
		Path: filepath.Join(dir, "raft.db"), BoltOptions: &bbolt.Options{ReadOnly: true, Timeout: time.Second},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return hashicorp.Server{ID: raft.ServerID(id), Log: store, Snapshots: hashicorp.ReadSnapshots(dir)}
}

// Each majority of a killed cluster has each acknowledged command.
func TestKilledClusterIsImported(t *testing.T) {
	if args := strings.Fields(os.Getenv(serverVariable)); len(args) > 0 {
		runServer(t, args[0], args[1], args[2:])
		return
	}
	dir := t.TempDir()
	addrs, err := rpc.FreeAddresses("127.0.0.1", 3)
	require.NoError(t, err)
	acknowledged := loadAndKill(t, dir, addrs)
	before := fingerprint(t, dir)
	var servers []hashicorp.Server
	for _, addr := range addrs {
		servers = append(servers, openServer(t, filepath.Join(dir, addr), addr))
	}
	for lost := range servers {
		fsms := []*words{{}, {}, {}}
		group := newGroup(t, fsms[0], fsms[1], fsms[2])
		majority := slices.Delete(slices.Clone(servers), lost, lost+1)
		last, err := hashicorp.Import(within(t), group[lost], new(words), majority...)
		require.NoError(t, err)
		require.Equal(t, last+1, apply(t, group[0], "new").Index)
		for i, g := range group {
			times := make(map[string]int)
			for _, word := range read(t, g, fsms[i]) {
				times[word]++
			}
			for _, word := range append(acknowledged, "new") {
				require.Equal(t, 1, times[word], word)
			}
		}
	}
	require.Equal(t, before, fingerprint(t, dir))
}
