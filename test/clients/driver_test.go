//go:build clients

package clients

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
)

// driver is a process that calls a real client, and decides nothing. Its arguments are raw or txn, and
// optionally a keyspace. It reads a command from each line, and answers with one line: "ok" and the keys and
// values that it has read, or "error" and the client's text. Spaces separate the words.
//
//	both  get KEY, put KEY VALUE, batch_get KEY…, scan START END
//	raw   delete KEY, batch_put KEY VALUE…, batch_delete KEY…, delete_range START END, ingest KEY VALUE
//	txn   begin MODE, commit, rollback, drop
//
// With txn, get and put belong to the open transaction, and the other reads use a new snapshot. A transaction
// sends heartbeats until it is dropped, even after a failed commit.
type driver struct {
	space   *space
	in      io.WriteCloser
	out     *os.File
	answers *bufio.Reader
}

// rows are values by their keys.
type rows map[string]string

// errTemporary marks the errors after which a workload continues.
var errTemporary = errors.New("temporary")

func temporary(err error) bool { return errors.Is(err, errTemporary) }

func (s *space) startDriver() *driver {
	t := s.cluster.t
	cmd := exec.CommandContext(t.Context(), s.program("driver"), strings.Fields(s.kind+" "+s.keyspace)...)
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, stdout, err := os.Pipe()
	require.NoError(t, err)
	defer stdout.Close()
	cmd.Env, cmd.Stdout, cmd.Stderr = s.cluster.Command().Env, stdout, t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // the test's context has killed it
		require.NoError(t, out.Close())
	})
	return &driver{space: s, in: in, out: out, answers: bufio.NewReader(out)}
}

// call performs a command.
func (d *driver) call(verb string, args ...string) (rows, error) {
	_, err := fmt.Fprintln(d.in, strings.Join(append([]string{verb}, args...), " "))
	if err := errors.Join(err, d.out.SetReadDeadline(time.Now().Add(timeout))); err != nil {
		return nil, err
	}
	line, err := d.answers.ReadString('\n')
	if err != nil {
		return nil, fmt.Errorf("%s: %s has no answer: %w", d.space, verb, err)
	}
	words := strings.Fields(line)
	if len(words)%2 == 0 || words[0] != "ok" {
		return nil, fmt.Errorf("%s: %s: %w", d.space, verb, d.classify(line))
	}
	found := make(rows)
	for i := 1; i < len(words); i += 2 {
		if _, repeated := found[words[i]]; repeated {
			return nil, fmt.Errorf("%s: %s has returned %s twice", d.space, verb, words[i])
		}
		found[words[i]] = words[i+1]
	}
	return found, nil
}

func (d *driver) classify(text string) error {
	if d.space.conflict.MatchString(text) || d.space.unavailable.MatchString(text) {
		return fmt.Errorf("%w %s", errTemporary, text)
	}
	return errors.New(text)
}

// must performs a command until it succeeds.
func (d *driver) must(verb string, args ...string) (found rows) {
	require.NoError(d.space.cluster.t, retry(func() (err error) {
		found, err = d.call(verb, args...)
		return err
	}))
	return found
}

// retry repeats try after temporary errors.
func retry(try func() error) error {
	tick := time.Tick(pace)
	for deadline := time.Now().Add(timeout); ; <-tick {
		if err := try(); !temporary(err) || time.Now().After(deadline) {
			return err
		}
	}
}

// commit writes one value to keys, in one transaction.
func (d *driver) commit(value string, keys ...string) error {
	return retry(func() error {
		d.must("begin", "optimistic")
		for _, key := range keys {
			d.must("put", key, value)
		}
		return d.end("commit")
	})
}

// end commits the open transaction or rolls it back, and drops it. A rollback follows a failed commit only
// after a conflict, because the transaction may be committed otherwise.
func (d *driver) end(verb string) error {
	_, err := d.call(verb)
	var failed error
	if verb == "commit" && err != nil && d.space.conflict.MatchString(err.Error()) {
		failed = d.end("rollback")
	} else {
		_, failed = d.call("drop")
	}
	if failed != nil && !temporary(failed) {
		return failed
	}
	return err
}
