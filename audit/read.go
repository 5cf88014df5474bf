package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	stderrors "errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/pingcap/errors"
)

// Path is the end of the path at which a process serves its trail.
const Path = "/audit"

// maxRecords limits the records of one answer.
const maxRecords = 10_000

// Query selects records.
type Query struct {
	// Since and Until limit their times, unless they are zero. Until is excluded.
	Since, Until time.Time
	// Refusals selects the refusals instead of the changes.
	Refusals bool
}

// Encode returns the query of a request to Path.
func (q Query) Encode() string {
	v := url.Values{"refusals": {strconv.FormatBool(q.Refusals)}}
	for name, at := range map[string]time.Time{"since": q.Since, "until": q.Until} { // order-free: Encode sorts
		if !at.IsZero() {
			v.Set(name, at.UTC().Format(time.RFC3339Nano))
		}
	}
	return v.Encode()
}

func parseQuery(v url.Values) (q Query, err error) {
	q.Refusals = v.Get("refusals") == "true"
	for name, at := range map[string]*time.Time{"since": &q.Since, "until": &q.Until} { // order-free: any error will do
		if text := v.Get(name); text != "" {
			if *at, err = time.Parse(time.RFC3339Nano, text); err != nil {
				return q, errors.Errorf("%s %.50q must be a time such as 2006-01-02T15:04:05Z", name, text)
			}
		}
	}
	return q, nil
}

// Excerpt is a part of a trail.
type Excerpt struct {
	// Records has one for each change, the oldest first.
	Records []Record `json:"records"`
	// Incomplete is set if the query selects further records, which are older.
	Incomplete bool `json:"incomplete,omitempty"`
	// Unreadable is the number of lines that are no records, and Torn the number of those that a crash or a
	// full disk has cut off. Both count only lines that may belong to the time of the query.
	Unreadable int `json:"unreadable_lines,omitempty"`
	Torn       int `json:"torn_lines,omitempty"`
	// Begins is the time of the oldest record, if rotation may have deleted records that the query selects.
	Begins time.Time `json:"begins,omitzero"`
}

// Read returns the latest records that a query selects.
func (t *Trail) Read(q Query) (Excerpt, error) {
	t.reading.Lock() // limits the memory
	defer t.reading.Unlock()
	from := &t.changes
	if q.Refusals {
		from = &t.refusals
	}
	all, err := from.open()
	if err != nil {
		return Excerpt{}, err
	}
	defer closeAll(all)
	c := collector{Query: q, Excerpt: Excerpt{Records: []Record{}}, unended: make(map[string]int)}
	for i, f := range all {
		if err := c.read(f); err != nil {
			return Excerpt{}, errors.Annotate(err, f.Name())
		}
		if i == 0 && len(all) == fileCount && c.first.After(q.Since) {
			c.Begins = c.first
		}
	}
	c.keep(maxRecords)
	return c.Excerpt, nil
}

// collector joins the two lines of each change.
type collector struct {
	Query
	Excerpt
	// unended has the indexes of the changes whose second line has not been read.
	unended map[string]int
	// first and last are the times of the first and the last record that was read.
	first, last time.Time
}

func (c *collector) read(f *os.File) error {
	const coarseClock = time.Minute // a file's time may be behind that of its last record
	if info, err := f.Stat(); err != nil || info.ModTime().Add(coarseClock).Before(c.Since) {
		return err
	}
	for lines := bufio.NewReader(io.LimitReader(f, 2*fileSize)); ; {
		line, err := lines.ReadBytes('\n')
		if stderrors.Is(err, io.EOF) { // an incomplete last line is being written, or its change never began
			return nil
		}
		if err != nil {
			return err
		}
		c.add(line)
	}
}

func (c *collector) add(line []byte) {
	var r Record
	if json.Unmarshal(line, &r) != nil || r.ID == "" {
		c.addDamaged(line)
		return
	}
	c.first, c.last = cmp.Or(c.first, r.Time), r.Time
	// The second line of a change has the time of the first line, and may be written much later.
	if second := slices.Contains([]Outcome{Applied, Rejected, Failed}, r.Outcome); !second && r.Time.Before(c.Since) {
		c.Unreadable, c.Torn = 0, 0 // those lines are even older
	}
	if r.Time.Before(c.Since) || !c.Until.IsZero() && !r.Time.Before(c.Until) {
		return
	}
	if i, begun := c.unended[r.ID]; begun {
		c.Records[i] = r
		delete(c.unended, r.ID)
		return
	}
	if c.Records = append(c.Records, r); r.Outcome == Unknown {
		c.unended[r.ID] = len(c.Records) - 1
	}
	if len(c.Records) == 2*maxRecords {
		c.keep(maxRecords)
	}
}

// addDamaged counts a line that is no record. A torn line is the beginning of a record. After a power cut,
// zeros may stand for the rest.
func (c *collector) addDamaged(line []byte) {
	if !c.Until.IsZero() && !c.last.Before(c.Until) {
		return
	}
	_, err := decoded(bytes.NewReader(bytes.TrimRight(line, "\x00\n")))
	if stderrors.Is(err, io.ErrUnexpectedEOF) || stderrors.Is(err, io.EOF) {
		c.Torn++
	} else {
		c.Unreadable++
	}
}

// keep sorts the records, and drops all except the latest n.
func (c *collector) keep(n int) {
	slices.SortStableFunc(c.Records, func(a, b Record) int { return a.Time.Compare(b.Time) })
	if len(c.Records) > n {
		c.Records, c.Incomplete = slices.Delete(c.Records, 0, len(c.Records)-n), true
	}
	clear(c.unended)
	for i, r := range c.Records {
		if r.Outcome == Unknown {
			c.unended[r.ID] = i
		}
	}
}

// ServeHTTP answers with the Excerpt for an encoded Query.
func (t *Trail) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q, err := parseQuery(r.URL.Query())
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	excerpt, err := t.Read(q)
	if err != nil {
		http.Error(w, "the audit trail cannot be read: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(excerpt) // the client may have disconnected
}
