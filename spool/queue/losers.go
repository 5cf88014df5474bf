package queue

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"time"
	"unicode/utf8"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
)

// loser is a line of the file of losers. `shoal ctl kv import` also reads such lines, and ignores Spool.
type loser struct {
	Key      any    `json:"key"`
	Value    any    `json:"value"`
	Encoding string `json:"encoding"`
	Spool    why    `json:"spool"`
}

// why describes how a row became a loser.
type why struct {
	ID       uint64 `json:"id"`
	Reason   string `json:"reason"`
	Accepted string `json:"accepted"`
	// Newer is when the newer record of the key was committed.
	Newer string `json:"newer,omitempty"`
	Error string `json:"error,omitempty"`
}

// Loser is a row that is not handed over.
type Loser struct {
	Row
	Reason string
	// Newer is the commit timestamp of the record that is newer; 0 if none is known.
	Newer uint64
	// Error is the text with which the cluster has refused the row.
	Error string
}

func (l *Loser) line() ([]byte, error) {
	line := loser{Key: l.Key, Value: l.Value, Encoding: "base64"}
	if utf8.Valid(l.Key) && utf8.Valid(l.Value) {
		line = loser{Key: string(l.Key), Value: string(l.Value), Encoding: "text"}
	}
	line.Spool = why{ID: l.ID, Reason: l.Reason, Accepted: timeOf(l.Accepted), Error: l.Error}
	if l.Newer > 0 {
		line.Spool.Newer = timeOf(l.Newer)
	}
	var buf bytes.Buffer
	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false)
	err := enc.Encode(line)
	return buf.Bytes(), errors.WithStack(err)
}

// ParseLoser parses a line of the file of losers. The time of acceptance is rounded down to a millisecond.
func ParseLoser(text []byte) (l Loser, err error) {
	if IsSealedLoser(text) {
		return l, errors.New("it is encrypted: `shoal spool losers` prints it in plaintext")
	}
	var line loser
	if err := json.Unmarshal(text, &line); err != nil {
		return l, errors.Annotate(err, "it is not a line of "+LosersFile)
	}
	key, _ := line.Key.(string)
	value, _ := line.Value.(string)
	switch line.Encoding {
	case "text":
		l.Key, l.Value = []byte(key), []byte(value)
	case "base64":
		if l.Key, err = base64.StdEncoding.DecodeString(key); err == nil {
			l.Value, err = base64.StdEncoding.DecodeString(value)
		}
	}
	at, _ := form.ParseRFC3339(line.Spool.Accepted) // the zero time is refused below
	accepted := at.UnixMilli()
	if err != nil || len(l.Key) == 0 || len(l.Value) == 0 || accepted <= 0 || accepted >= 1<<45 {
		return Loser{}, errors.New("it is not a line of " + LosersFile + `, which has "key", "value", "encoding" and ` +
			`the time of acceptance in "spool"`)
	}
	l.ID, l.Reason, l.Accepted = line.Spool.ID, line.Spool.Reason, timestamp.Compose(accepted, 0)
	return l, nil
}

// HasLosers reports whether the file of losers has rows.
func (q *Queue) HasLosers() bool {
	size, err := q.fs.Size(LosersFile)
	return err == nil && size > 0
}

func timeOf(ts uint64) string { return timestamp.Time(ts).UTC().Format(time.RFC3339Nano) }

// Lose moves rows to the file of losers. All have the same reason.
func (q *Queue) Lose(losers []Loser) error {
	var lines []byte
	ids := make([]uint64, len(losers))
	for i := range losers {
		line, err := losers[i].line()
		if err == nil {
			line, err = sealLine(q.keys, line)
		}
		if err != nil {
			return err
		}
		lines, ids[i] = append(lines, line...), losers[i].ID
	}
	q.noting.Lock()
	defer q.noting.Unlock()
	size := int64(0)
	err := q.withReserve(func() (err error) {
		size, err = q.appendLines(lines)
		return err
	})
	if err != nil {
		return errors.Annotatef(err, "%s cannot be written", LosersFile)
	}
	n := note{Lost: losers[0].Reason, Losers: size, Rows: intervalsOf(ids)}
	if err := q.write(n); err != nil { // the lines count nevertheless, as after a crash at this moment
		q.mu.Lock()
		defer q.mu.Unlock()
		q.state.apply(n, q.settled())
	}
	return nil
}

// appendLines opens the file each time, because an administrator may have moved it away.
func (q *Queue) appendLines(lines []byte) (size int64, err error) {
	f, err := q.fs.Append(LosersFile)
	if err != nil {
		return 0, errors.WithStack(err)
	}
	old := f.End
	defer func() { _ = f.Close() }() // it is synced, or its end is removed
	if _, err := f.Write(lines); err != nil {
		_ = q.fs.Truncate(LosersFile, old) // otherwise the next opening does it
		return 0, errors.WithStack(err)
	}
	if err := f.Sync(); err != nil {
		return 0, q.synced(err)
	}
	if old == 0 {
		if err := q.fs.Sync(); err != nil {
			return 0, q.synced(err)
		}
	}
	return old + int64(len(lines)), nil
}

// readLosers finishes the rows that are in the file of losers although a crash has prevented the note about
// them, and removes a line that the crash has cut.
func (q *Queue) readLosers() error {
	size, err := q.fs.Size(LosersFile)
	if err != nil {
		return nil // there is no such file yet
	}
	at := q.state.Losers
	if at > size {
		at = 0 // an administrator has moved the old file away
	}
	if at < size { // these lines count from now on, and their sync may have failed
		if err := q.withReserve(func() error { return q.fs.Rewrite(LosersFile, at) }); err != nil {
			return errors.WithStack(err)
		}
	}
	f, err := q.fs.Open(LosersFile)
	if err != nil {
		return errors.WithStack(err)
	}
	defer func() { _ = f.Close() }() // only reads
	// end is the end of the last row. A power cut can leave garbage behind it, which may contain newlines.
	end := at
	for r := bufio.NewReader(io.NewSectionReader(f, at, size-at)); ; {
		line, err := r.ReadBytes('\n')
		if err == io.EOF {
			break
		}
		if err != nil {
			return errors.WithStack(err)
		}
		at += int64(len(line))
		if line, err = OpenLoser(q.keys, line); isUnknownKey(err) {
			return err
		}
		var l loser
		if json.Unmarshal(line, &l) != nil {
			continue
		}
		end = at
		if l.Spool.ID > 0 && l.Spool.ID <= q.last && !q.state.Finished.has(l.Spool.ID) {
			q.state.apply(note{Lost: l.Spool.Reason, Losers: at, Rows: intervals{{l.Spool.ID, l.Spool.ID}}}, q.last)
		}
	}
	if end < size {
		return errors.WithStack(q.fs.Truncate(LosersFile, end))
	}
	return nil
}
