package tester

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Plan is all that a run does.
type Plan struct {
	Seed uint64 `json:"seed"`
	// Features are those from which the seed has drawn. They have no effect on a run.
	Features []string `json:"features,omitempty"`
	Cluster  Shape    `json:"cluster"`
	// Splits are the boundaries of the regions at the start.
	Splits   []Key     `json:"splits,omitempty"`
	Programs []Program `json:"programs"`
	// Events happen one after the other, beside the programs.
	Events []Event `json:"events,omitempty"`
}

// Shape describes a cluster.
type Shape struct {
	Stores int `json:"stores"`
	// Cores replaces the number of cores from which each store derives its workers.
	Cores int `json:"cores,omitempty"`
	// Neighbours adds keyspaces, in which another program writes the same keys. With Keyspace, the programs
	// use a keyspace between them. Otherwise they use the keys outside of all keyspaces.
	Neighbours bool `json:"neighbours,omitempty"`
	Keyspace   bool `json:"keyspace,omitempty"`
	TLS        bool `json:"tls,omitempty"`
	// SmallRegions makes regions split by size, and MemoryLocks keeps pessimistic locks in memory.
	SmallRegions bool `json:"small_regions,omitempty"`
	MemoryLocks  bool `json:"memory_locks,omitempty"`
	// MaxKey replaces the stores' limit of keys, and SmallAnswers lowers that of their answers.
	MaxKey       int  `json:"max_key,omitempty"`
	SmallAnswers bool `json:"small_answers,omitempty"`
	// Requests is the keyspace's rate for as long as the programs run.
	Requests uint64 `json:"requests,omitempty"`
	// Delay slows each link, and with Previous one store runs the previous release. Both need processes.
	Delay    Micros `json:"delay,omitempty"`
	Previous bool   `json:"previous,omitempty"`
	// LateScheduler and LateStores are the longest delays of these servers' answers, and need processes too.
	// LateDisks is that of a sync of the raft log, and needs a cluster in the test's process.
	LateScheduler Micros `json:"late_scheduler,omitempty"`
	LateStores    Micros `json:"late_stores,omitempty"`
	LateDisks     Micros `json:"late_disks,omitempty"`
	// Consumer adds a named watch of all keys of the programs.
	Consumer bool `json:"consumer,omitempty"`
	// Proxy puts nginx between the gateway and the clients in sdk/.
	Proxy bool `json:"proxy,omitempty"`
}

func (s Shape) maxKey() int { return cmp.Or(s.MaxKey, defaultMaxKey) }

func (s Shape) isOutside() bool { return s.Neighbours && !s.Keyspace }

// Program is one connection with its threads.
type Program struct {
	Client  string   `json:"client"`
	Threads []Thread `json:"threads"`
	// For is the time after which the threads stop. The first copy of each one completes its first round.
	For Micros `json:"for"`
	// Close is the time at which the connection is closed, whatever the threads do, and Kill that at which the
	// program's process is killed. 0 means never.
	Close Micros `json:"close,omitempty"`
	Kill  Micros `json:"kill,omitempty"`
}

// These are the values of Program.Client.
const (
	goClient   = "go"
	httpClient = "http"
	tikvClient = "client-go"
)

// Thread makes its calls in order, for several rounds. Its copies run at the same time.
type Thread struct {
	Copies int    `json:"copies"`
	Rounds int    `json:"rounds"`
	Calls  []Call `json:"calls"`
}

// Call is one call of a client.
type Call struct {
	// Op is update or view, which run Steps; get, put, delete, delete-range or add, with one step; watch, whose
	// step has the range; lease, which runs Body with a new lease; or lock, which runs Body with its lock.
	Op    string `json:"op"`
	Steps []Step `json:"steps,omitempty"`
	Body  []Call `json:"body,omitempty"`
	// Mode selects among a client's ways to commit, to watch or to lock. Twice sends two copies of a commit
	// at once, and repeats each until its answer is final.
	Mode  string `json:"mode,omitempty"`
	Twice bool   `json:"twice,omitempty"`
	// From is the moment of a view or the beginning of a watch: the present if empty; past, the thread's first
	// snapshot; stale, at most Time ago; or ahead, by Time.
	From string `json:"from,omitempty"`
	// Hold lets a view hold gc back.
	Hold bool `json:"hold,omitempty"`
	// Time is also the TTL of a lease, and the duration of a watch.
	Time Micros `json:"time,omitempty"`
	// Key is the lock of a lease.
	Key Key `json:"key,omitempty"`
	// Careless makes a function ignore the errors of its steps.
	Careless bool `json:"careless,omitempty"`
	// Ending ends the call early, and Release the call that releases its lock or revokes its lease.
	Ending  Ending `json:"ending,omitzero"`
	Release Ending `json:"release,omitzero"`
}

// alone is the Mode of a get or a view that package shoal performs without a timestamp. The view has one
// scan. The thread fetches timestamps before and after such a call, so that the history can check its
// snapshot.
const alone = "alone"

// Ending ends a call early.
type Ending struct {
	// How is error, panic, cancel or deadline.
	How string `json:"how"`
	// Step is the step before which the function ends, or starts the timer of a cancel. Run is the first run of
	// the function that does so.
	Step  int    `json:"step,omitempty"`
	Run   int    `json:"run,omitempty"`
	After Micros `json:"after,omitempty"`
	// Every, if above 1, ends the call early only in every nth round, like a function whose result depends on
	// its data.
	Every int `json:"every,omitempty"`
}

// Step is one step of a function.
type Step struct {
	// Op is get, get-many, scan, put, delete, delete-range, add, max, min, fence or pause.
	Op   string `json:"op"`
	Keys []Key  `json:"keys,omitempty"`
	// Count replaces the key by that many keys, which end with a number.
	Count int `json:"count,omitempty"`

	// Size is that of a put's value. With Number, the value is an integer near By.
	Size   int   `json:"size,omitempty"`
	Number bool  `json:"number,omitempty"`
	By     int64 `json:"by,omitempty,string"`
	// Time is the TTL of a put, or the duration of a pause.
	Time   Micros `json:"time,omitempty"`
	Leased bool   `json:"leased,omitempty"`

	// Span is the range of a scan or a watch. With Prefix, its start is a prefix.
	Span
	Prefix  bool `json:"prefix,omitempty"`
	Reverse bool `json:"reverse,omitempty"`
	// Limit is passed to the client. Break is the number of rows or batches after which the loop is left.
	Limit int `json:"limit,omitempty"`
	Break int `json:"break,omitempty"`
	// Consume makes the loop delete each row.
	Consume  bool `json:"consume,omitempty"`
	KeysOnly bool `json:"keys_only,omitempty"`
	// KeepsLater makes the deletion of a range keep the keys that are written after its beginning.
	KeepsLater bool `json:"keeps_later,omitempty"`

	// Peek makes a read cause no conflict, and Versions lets it return versions.
	Peek     bool `json:"peek,omitempty"`
	Versions bool `json:"versions,omitempty"`
}

// Event is a fault, or a change of the surroundings.
type Event struct {
	// What is a change of the cluster (split, merge, transfer, gc), a limit of the keyspace (requests,
	// read-rate, write-rate, quota), or a fault of a Cluster.
	What string `json:"what"`
	// After is the pause before the event, and For the time until it is undone.
	After Micros `json:"after"`
	For   Micros `json:"for,omitempty"`
	Key   Key    `json:"key,omitempty"`
	// Target selects a store, and Amount is that of a limit.
	Target int    `json:"target,omitempty"`
	Amount uint64 `json:"amount,omitempty"`
}

// Micros is a duration in microseconds.
type Micros int64

const (
	millisecond Micros = 1000
	second             = 1000 * millisecond
)

// Duration converts m.
func (m Micros) Duration() time.Duration { return time.Duration(m) * time.Microsecond }

// Span has the keys from Start up to End, which it excludes. An empty End means no end.
type Span struct {
	Start Key `json:"start,omitempty"`
	End   Key `json:"end,omitempty"`
}

func (s Span) contains(k Key) bool { return k >= s.Start && (s.End == "" || k < s.End) }

// Key has the bytes of a key. In JSON each byte is one character, and "~8190~" means that many tildes.
type Key string

var tildes = regexp.MustCompile("~+")

func (k Key) String() string {
	text := make([]rune, len(k))
	for i := range len(k) {
		text[i] = rune(k[i])
	}
	if !strings.Contains(string(k), "~") {
		return string(text)
	}
	return tildes.ReplaceAllStringFunc(string(text), func(run string) string { return fmt.Sprintf("~%d~", len(run)) })
}

// MarshalText implements encoding.TextMarshaler.
func (k Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (k *Key) UnmarshalText(text []byte) error {
	var raw []byte
	for i, part := range strings.Split(string(text), "~") {
		if i%2 == 1 {
			n, err := strconv.ParseUint(part, 10, 20)
			if err != nil {
				return err
			}
			part = strings.Repeat("~", int(n))
		}
		for _, r := range part {
			raw = append(raw, byte(r))
		}
	}
	*k = Key(raw)
	return nil
}

func (k Key) padded(size int) Key { return k + Key(strings.Repeat("~", max(0, size-len(k)))) }

// keys returns the keys that a step names.
func (s *Step) keys() []Key {
	if s.Count == 0 {
		return s.Keys
	}
	all := make([]Key, s.Count)
	for i := range all {
		all[i] = Key(fmt.Sprintf("%s%06d", string(s.Keys[0]), i))
	}
	return all
}

func (s *Step) computes() bool { return s.Op == "add" || s.Op == "max" || s.Op == "min" }

// span returns the range of a scan or a watch.
func (s *Step) span() Span {
	if !s.Prefix {
		return s.Span
	}
	end := []byte(s.Start)
	for len(end) > 0 && end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	if len(end) > 0 {
		end[len(end)-1]++
	}
	return Span{s.Start, Key(end)}
}

// eachCall visits all calls of a plan, also those in bodies.
func (p *Plan) eachCall(visit func(*Call)) {
	var walk func([]Call)
	walk = func(calls []Call) {
		for i := range calls {
			visit(&calls[i])
			walk(calls[i].Body)
		}
	}
	for _, program := range p.Programs {
		for _, t := range program.Threads {
			walk(t.Calls)
		}
	}
}

// has reports whether the plan has an event of one of these kinds.
func (p *Plan) has(kinds ...string) bool {
	for _, e := range p.Events {
		for _, what := range kinds {
			if e.What == what {
				return true
			}
		}
	}
	return false
}

func either[T any](condition bool, then, otherwise T) T {
	if condition {
		return then
	}
	return otherwise
}
