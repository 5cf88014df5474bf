package hashicorp_test

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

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
	store, err := raft.NewFileSnapshotStore(s.dir, 9, io.Discard)
	require.NoError(s.t, err)
	_, transport := raft.NewInmemTransport("")
	sink, err := store.Create(1, index, term, three, 1, transport)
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

func TestImportChoosesWhatAnElectionWould(t *testing.T) {
	for name, c := range map[string]struct {
		servers []stopped
		want    []string
		failure string
	}{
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
	} {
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
