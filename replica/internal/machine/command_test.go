package machine

import (
	"bufio"
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine/memdb"
)

// Commands that were proposed together, and their kinds, survive the way through the log and between hosts.
func TestCommandsAreEncoded(t *testing.T) {
	all := []Command{
		{Data: []byte("plain")},
		{Kind: Once, Numbers: [3]uint64{7, 1}, Data: []byte("once")},
		{Kind: Register, Numbers: [3]uint64{8, 100}, Data: []byte{}},
		{Kind: Restore, Numbers: [3]uint64{6, 1, 2}, Data: []byte{}},
		{Data: []byte{}},
		{Data: []byte("plain"), Extensions: []byte("trace")},
		{Kind: Once, Numbers: [3]uint64{7, 2}, Data: []byte{}, Extensions: []byte("trace")},
	}
	for _, part := range [][]Command{all, all[:1], all[1:2], all[4:5], all[5:6], all[6:]} {
		require.Len(t, appendAll(nil, part, 5), encodedSize(part))
		var back []Command
		require.NoError(t, decode(appendAll(nil, part, 5), func(c *Command, now int64) error {
			require.EqualValues(t, 5, now)
			back = append(back, *c)
			return nil
		}))
		require.Equal(t, part, back)
	}
	for _, c := range all {
		back, err := DecodeCommand(c.AppendTo(nil))
		require.NoError(t, err)
		require.Equal(t, c, back)
	}
}

// A repeated command returns its first result, also after a restart from a snapshot. The least recent clients
// are forgotten.
func TestClients(t *testing.T) {
	db, m := memdb.New(), new(text)
	a, at := NewApplier(1, m), Position{Term: 6}
	send := func(all ...Command) []Result {
		at.Number++
		commitAll(t, db, 1, at, 1, all)
		return advance(t, a, db).Results
	}
	register := func(client uint64) Command { return Command{Kind: Register, Numbers: [3]uint64{client, 2}} }
	once := func(client, seq uint64) Command {
		return Command{Kind: Once, Numbers: [3]uint64{client, seq}, Data: fmt.Append(nil, client, ":", seq, " ")}
	}
	require.Len(t, send(register(1), register(2)), 2)
	first := send(once(1, 1), once(2, 1), once(1, 1), once(9, 1))
	require.Len(t, first, 4)
	require.False(t, first[0].Repeated)
	require.True(t, first[2].Repeated)
	require.Equal(t, first[0].Data, first[2].Data)
	require.Equal(t, first[0].Index, first[2].Index)
	require.True(t, first[3].Expired)

	trimmer := NewTrimmer(1)
	image, err := trimmer.Begin(a, 9, 1)
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, image.write(&snapshot))
	known, err := readSessions(bufio.NewReader(&snapshot))
	require.NoError(t, err)
	require.Equal(t, a.sessions.frozen(), known.frozen())
	a.sessions = known

	require.True(t, send(once(2, 1))[0].Repeated)
	send(register(3)) // forgets client 1
	require.True(t, send(once(1, 2))[0].Expired)
	require.False(t, send(once(2, 2))[0].Expired)
	require.True(t, send(once(2, 1))[0].Expired, "its result is replaced by a later one")
	require.Equal(t, "1:1 2:1 2:2 ", m.String())
}

func FuzzDecode(f *testing.F) {
	f.Add(appendAll(nil, []Command{{Data: []byte("a")}, {Kind: Once, Numbers: [3]uint64{1, 2}}}, 5))
	f.Add(appendAll(nil, []Command{{Kind: Register}}, 5))
	f.Fuzz(func(t *testing.T, b []byte) {
		var back []Command
		var at int64
		err := decode(b, func(c *Command, now int64) error {
			back, at = append(back, *c), now
			return nil
		})
		if err == nil && len(back) > 0 {
			var again []Command
			require.NoError(t, decode(appendAll(nil, back, at), func(c *Command, _ int64) error {
				again = append(again, *c)
				return nil
			}))
			require.Equal(t, len(back), len(again))
		}
		_, _ = readSessions(bufio.NewReader(bytes.NewReader(b)))
		_, _ = decodeHead(b)
	})
}
