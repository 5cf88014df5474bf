package hashicorp_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/hashicorp"
)

var three = raft.Configuration{Servers: []raft.Server{
	{ID: "a", Address: "a"},
	{ID: "b", Address: "b"},
	{ID: "c", Address: "c"},
	{ID: "d", Address: "d", Suffrage: raft.Nonvoter},
}}

// stopped is a server whose stores a test fills.
type stopped struct {
	hashicorp.Server
	t   *testing.T
	dir string
}

// server returns a log with the configuration, and from index 2 on a command "index.term" for each term.
func server(t *testing.T, id raft.ServerID, terms ...uint64) stopped {
	s := stopped{t: t, dir: t.TempDir()}
	s.Server = hashicorp.Server{ID: id, Log: raft.NewInmemStore(), Snapshots: hashicorp.ReadSnapshots(s.dir)}
	require.NoError(t, os.Mkdir(filepath.Join(s.dir, "snapshots"), 0o700))
	logs := []*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(three)}}
	for i, term := range terms {
		logs = append(logs, &raft.Log{Index: uint64(i + 2), Term: term, Data: fmt.Append(nil, i+2, ".", term)})
	}
	require.NoError(t, s.Log.StoreLogs(logs))
	return s
}

func (s stopped) without(first, last uint64) stopped {
	require.NoError(s.t, s.Log.DeleteRange(first, last))
	return s
}

// snapshot adds a snapshot with one word. It is damaged if the word says so.
func (s stopped) snapshot(index, term uint64, word string) stopped {
	return s.snapshotOf(three, index, term, word)
}

// recovered does what RecoverCluster does for a cluster of this server alone.
func (s stopped) recovered(index, term uint64) stopped {
	for begun := time.Now().UnixMilli(); time.Now().UnixMilli() == begun; { // the name of a snapshot has the time
		runtime.Gosched()
	}
	only := raft.Configuration{Servers: []raft.Server{{ID: s.ID, Address: "x"}}}
	return s.without(1, index).snapshotOf(only, index, term, "recovered")
}

func (s stopped) change(index uint64, change func(*raft.Log)) stopped {
	var log raft.Log
	require.NoError(s.t, s.Log.GetLog(index, &log))
	change(&log)
	require.NoError(s.t, s.Log.StoreLog(&log))
	return s
}

func (s stopped) inTerm(term uint64) stopped {
	require.NoError(s.t, s.Log.(raft.StableStore).SetUint64([]byte("CurrentTerm"), term))
	return s
}

func (s stopped) named(id raft.ServerID) stopped {
	s.ID = id
	return s
}

// describedAs replaces a text in the description of the only snapshot.
func (s stopped) describedAs(old, text string) stopped {
	paths, err := filepath.Glob(filepath.Join(s.dir, "snapshots", "*", "meta.json"))
	require.NoError(s.t, err)
	b, err := os.ReadFile(paths[0])
	require.NoError(s.t, err)
	require.NoError(s.t, os.WriteFile(paths[0], bytes.Replace(b, []byte(old), []byte(text), 1), 0o600))
	return s
}

func (s stopped) snapshotOf(members raft.Configuration, index, term uint64, word string) stopped {
	store, err := raft.NewFileSnapshotStore(s.dir, 9, io.Discard)
	require.NoError(s.t, err)
	_, transport := raft.NewInmemTransport("")
	sink, err := store.Create(1, index, term, members, 1, transport)
	require.NoError(s.t, err)
	require.NoError(s.t, json.NewEncoder(sink).Encode(words{All: []string{word}, Index: index, Term: term}))
	require.NoError(s.t, sink.Close())
	if word == "damaged" {
		require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, "snapshots", sink.ID(), "state.bin"), []byte("{}"), 0o600))
	}
	return s
}

// folder adds an empty folder beside the snapshots.
func (s stopped) folder(name string) stopped {
	require.NoError(s.t, os.Mkdir(filepath.Join(s.dir, "snapshots", name), 0o700))
	return s
}

type importCase struct {
	servers []stopped
	want    []string
	failure string
}

func TestImportChoosesWhatAnElectionWould(t *testing.T) {
	runImports(t, map[string]importCase{
		"the later term wins against the longer log": {
			servers: []stopped{server(t, "a", 2, 2, 2), server(t, "b", 2, 90)}, want: []string{"2.2", "3.90"},
		},
		"a snapshot is the end of a log": {
			servers: []stopped{server(t, "a", 2), server(t, "b", 2).snapshot(9, 3, "nine")}, want: []string{"nine"},
		},
		"an older snapshot replaces a damaged one": {
			servers: []stopped{
				server(t, "a", 2, 2, 2).without(1, 2).snapshot(3, 2, "damaged"), server(t, "b", 2).snapshot(2, 2, "two"),
			},
			want: []string{"two", "3.2", "4.2"},
		},
		"replaced entries do not stand in for a damaged snapshot": {
			servers: []stopped{server(t, "a", 2, 2, 3).snapshot(3, 3, "damaged"), server(t, "b", 2)},
			failure: "entry 3 of server a does not belong",
		},
		"a foreign folder, and the rest of a deleted snapshot": {
			servers: []stopped{
				server(t, "a", 2).folder("lost+found"), server(t, "b", 2).snapshot(9, 3, "nine").folder("2-4-1700000000000"),
			},
			want: []string{"nine"},
		},
		"the newest snapshot has no description": {
			servers: []stopped{server(t, "a", 2), server(t, "b", 2).snapshot(9, 3, "nine").folder("3-12-1700000000000")},
			failure: "snapshot 3-12-1700000000000",
		},
		"a hole": {
			servers: []stopped{server(t, "a", 2, 2, 2).without(3, 3), server(t, "b", 2)}, failure: "hole at index 3",
		},
		"a minority, although with a nonvoter and twice": {
			servers: []stopped{server(t, "a", 2), server(t, "a", 2), server(t, "d", 2)}, failure: "no majority",
		},
		"an empty directory": {
			servers: []stopped{server(t, "a", 2), server(t, "b").without(1, 1)}, failure: "neither a log nor a snapshot",
		},
		"no server": {failure: "majority"},
	})
}

func TestImportNeedsOneHistory(t *testing.T) {
	runImports(t, map[string]importCase{
		"a failed Restore": {
			servers: []stopped{server(t, "a", 2).snapshot(3, 2, "backup"), server(t, "b", 2, 3, 3)},
			failure: "the servers a and b have different histories",
		},
		"a failed Restore on a server that has rejoined": {
			servers: []stopped{server(t, "a", 2, 3, 3).snapshot(3, 2, "backup"), server(t, "b", 2, 3, 3)},
			failure: "different histories",
		},
		"a failed Restore beside a compacted log": {
			servers: []stopped{
				server(t, "a", 2).snapshot(4, 2, "backup"), server(t, "b", 2, 3, 3, 3).without(1, 4).snapshot(4, 3, "four"),
			},
			failure: "different histories",
		},
		"a failed Restore far ahead": {
			servers: []stopped{server(t, "a", 2).snapshot(1<<40, 2, "backup"), server(t, "b", 2, 3)},
			failure: "different histories",
		},
		"an abandoned snapshot in the term of the recovered cluster": {
			servers: []stopped{
				server(t, "a", 2, 3, 3, 3).recovered(2, 2), server(t, "b", 2, 3, 3).without(1, 3).snapshot(4, 3, "abandoned"),
			},
			failure: "their voters are [a b c] and [a]",
		},
		"the abandoned log is the newest": {
			servers: []stopped{server(t, "a", 2, 3).recovered(2, 2), server(t, "b", 2, 4, 4), server(t, "c", 2, 4, 4)},
			failure: "their voters are [a] and [a b c]",
		},
		"the recovered server alone": {
			servers: []stopped{server(t, "a", 2, 3).snapshot(2, 2, "two").recovered(2, 2)}, want: []string{"recovered", "3.3"},
		},
		"replaced entries before a received snapshot": {
			servers: []stopped{server(t, "a", 2, 2, 3).snapshot(3, 3, "three"), server(t, "b", 2, 3, 3)},
			want:    []string{"three", "4.3"},
		},
		"a substitute that nothing links to the log": {
			servers: []stopped{
				server(t, "a", 3, 4, 4).without(1, 2).snapshot(3, 4, "damaged"), server(t, "b", 2).snapshot(2, 2, "other"),
			},
			failure: "nothing shows that the log of server a continues it",
		},
	})
}

func TestImportNeedsWholeServers(t *testing.T) {
	twice := server(t, "a", 2)
	runImports(t, map[string]importCase{
		"a log store that was never used": {
			servers: []stopped{server(t, "a", 2), server(t, "b", 2).without(1, 2).snapshot(2, 2, "two")},
			failure: "no entry and no term",
		},
		"a log that was compacted to its end": {
			servers: []stopped{server(t, "a", 2), server(t, "b", 2, 2).without(1, 3).snapshot(3, 2, "three").inTerm(2)},
			want:    []string{"three"},
		},
		"a log that is older than its snapshot": {
			servers: []stopped{server(t, "a", 2), server(t, "b", 2).inTerm(2).snapshot(9, 3, "nine")}, failure: "older copy",
		},
		"missing snapshots": {
			servers: []stopped{server(t, "a", 2, 2, 2), server(t, "b", 2, 2).without(1, 2)}, failure: "no snapshot reaches",
		},
		"one directory for two servers": {servers: []stopped{twice, twice.named("b")}, failure: "same directory"},
		"a damaged description": {
			servers: []stopped{
				server(t, "a", 2, 2, 2).snapshot(2, 2, "two").describedAs(`"Index":2`, `"Index":3`), server(t, "b", 2),
			},
			failure: "description is damaged",
		},
	})
}

// Whichever field of whichever copy is damaged, Import fails.
func TestImportNeedsEqualCopies(t *testing.T) {
	cases, now := make(map[string]importCase), time.Now()
	for field, damage := range map[string]func(*raft.Log){
		"Data":       func(l *raft.Log) { l.Data[0] ^= 1 },
		"Extensions": func(l *raft.Log) { l.Extensions = []byte("x") },
		"Type":       func(l *raft.Log) { l.Type ^= 1 },
		"AppendedAt": func(l *raft.Log) { l.AppendedAt = l.AppendedAt.Add(time.Hour) },
		"lower Term": func(l *raft.Log) { l.Term-- },
		"later Term": func(l *raft.Log) { l.Term++ },
	} {
		for damaged := range 2 {
			for index := uint64(2); index <= 3; index++ {
				servers := []stopped{server(t, "a", 2, 4), server(t, "b", 2, 4)}
				for _, s := range servers {
					s.change(index, func(l *raft.Log) { l.AppendedAt = now })
				}
				servers[damaged].change(index, damage)
				cases[fmt.Sprint(field, " ", damaged, index)] = importCase{servers: servers, failure: "different copies of entry"}
			}
		}
	}
	cases["a configuration"] = importCase{
		servers: []stopped{server(t, "a", 2).change(1, func(l *raft.Log) { l.Data = l.Data[:9] }), server(t, "b", 2)},
		failure: "damaged",
	}
	runImports(t, cases)
}

// constant is an FSM whose snapshots lack its state.
type constant struct {
	words
	snapshot frozen
}

func (c *constant) Snapshot() (raft.FSMSnapshot, error) { return c.snapshot, nil }
func (*constant) Restore(io.ReadCloser) error           { return nil }

func TestImportNeedsSnapshotsWithTheState(t *testing.T) {
	for _, text := range []string{"", "see the database"} {
		g := newGroup(t, &constant{snapshot: frozen(text)})[0]
		_, err := hashicorp.Import(within(t), g, &constant{snapshot: frozen(text)}, server(t, "a", 2).Server,
			server(t, "b", 2).Server)
		require.ErrorContains(t, err, "Persist does not write the FSM's state")
		require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
	}
}

// interrupted is a words that calls a function for each command.
type interrupted struct {
	words
	call func()
}

func (i *interrupted) Apply(log *raft.Log) any { i.call(); return i.words.Apply(log) }

func TestImportKeepsACommandThatArrivesDuringTheReplay(t *testing.T) {
	w := new(words)
	g := newGroup(t, w)[0]
	fsm := &interrupted{call: func() { apply(t, g, "early") }}
	_, err := hashicorp.Import(within(t), g, fsm, server(t, "a", 2).Server, server(t, "b", 2).Server)
	require.ErrorContains(t, err, "not new")
	require.Equal(t, []string{"early"}, read(t, g, w))
}

func runImports(t *testing.T, cases map[string]importCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			var servers []hashicorp.Server
			for _, s := range c.servers {
				servers = append(servers, s.Server)
			}
			w := new(words)
			g := newGroup(t, w)[0]
			last, err := hashicorp.Import(within(t), g, new(batching), servers...)
			if c.failure != "" {
				require.ErrorContains(t, err, c.failure)
				require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
				require.Empty(t, read(t, g, w))
				return
			}
			require.NoError(t, err)
			require.Equal(t, last+1, apply(t, g, "new").Index)
			_, err = hashicorp.Import(within(t), g, new(words), servers...)
			require.ErrorContains(t, err, "not new")
			require.Equal(t, append(c.want, "new"), read(t, g, w))
		})
	}
}
