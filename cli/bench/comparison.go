package bench

import (
	"io"
	"slices"
)

// Comparison is the result of `shoal bench compare`.
type Comparison struct {
	// Command repeats the run.
	Command   string `json:"command,omitempty"`
	Workload  string `json:"workload"`
	ValueSize int    `json:"value_size"`
	Keys      int    `json:"keys"`
	// Regions is the number of regions that hold the keys in Shoal at the beginning.
	Regions int `json:"regions"`
	Turns   int `json:"turns"`
	Rounds  int `json:"rounds"`
	// Seconds is the measured time of one operation in one round.
	Seconds float64    `json:"seconds"`
	Rows    []Compared `json:"rows"`
}

// Compared describes one operation of one store with one number of clients. All figures are medians of the
// rounds of all turns, except where a comment names another value.
type Compared struct {
	Operation string  `json:"operation"`
	Clients   int     `json:"clients"`
	Peer      string  `json:"peer"`
	PerSecond float64 `json:"per_second"`
	// Least and Most are the extremes of PerSecond.
	Least float64 `json:"least_per_second"`
	Most  float64 `json:"most_per_second"`
	// Ratio is the first store's PerSecond divided by this one's.
	Ratio float64 `json:"ratio"`
	// Decay is the PerSecond of the last round divided by that of the first one: below 1, the store becomes
	// slower. It is 1 if there is only one round.
	Decay float64 `json:"last_to_first_round"`
	P50   float64 `json:"p50_us"`
	P99   float64 `json:"p99_us"`
	// Max is the longest wait for an answer in all rounds.
	Max int64 `json:"max_us"`
	// Servers is the CPU time of all servers for one operation, in microseconds.
	Servers float64 `json:"servers_us_per_op"`
	// Client is that of the client library and this program.
	Client float64 `json:"client_us_per_op"`
	// Raft is zero for a store other than Shoal.
	Raft RaftWork `json:"raft_per_op,omitzero"`
	// Memory is the largest resident memory of all servers together, without mapped files.
	Memory int64 `json:"servers_memory_bytes"`
	// Disk is the largest size of all servers' files together, after a round.
	Disk int64 `json:"servers_disk_bytes"`
	// Aborts is the number of aborts for one commit, in the workloads bank and rmw.
	Aborts float64 `json:"aborts_per_commit,omitempty"`
	// Errors is the sum of all rounds.
	Errors int64 `json:"errors"`
	// Calls is the number of gRPC calls per second that this machine can do with the same number of callers.
	Calls float64 `json:"grpc_calls_per_second"`
	// Samples are the operations per second of all rounds, turn by turn.
	Samples []float64 `json:"samples"`
}

// result combines the samples.
func (c *comparison) result() *Comparison {
	r := &Comparison{
		Workload: string(c.Workload), ValueSize: c.ValueSize, Keys: c.Keys, Regions: c.Regions,
		Turns: c.Turns, Rounds: c.Rounds, Seconds: c.Duration.Seconds(),
	}
	for _, operation := range c.operations() {
		for _, clients := range c.Clients {
			first := 0.0
			for _, p := range c.peers {
				row := c.compared(operation, clients, p.name)
				if row == nil {
					continue
				}
				if p == c.peers[0] {
					first = row.PerSecond
				}
				row.Ratio = first / row.PerSecond
				r.Rows = append(r.Rows, *row)
			}
		}
	}
	return r
}

// compared returns nil if there is no such sample, because the run was stopped.
func (c *comparison) compared(operation string, clients int, peer string) *Compared {
	var same []*sample
	for _, s := range c.samples {
		if s.operation == operation && s.Clients == clients && s.peer == peer {
			same = append(same, s)
		}
	}
	if len(same) == 0 {
		return nil
	}
	row := &Compared{Operation: operation, Clients: clients, Peer: peer, Calls: c.limits[clients].PerSecond, Decay: 1}
	var first, last []float64
	for _, s := range same {
		row.Samples = append(row.Samples, s.Total.PerSecond)
		row.Memory, row.Errors = max(row.Memory, s.Cost.Memory), row.Errors+s.Total.Errors
		row.Max, row.Disk = max(row.Max, s.Total.Max), max(row.Disk, s.disk)
		switch s.round {
		case 0:
			first = append(first, s.Total.PerSecond)
		case c.Rounds - 1:
			last = append(last, s.Total.PerSecond)
		}
	}
	row.PerSecond, row.Least, row.Most = median(row.Samples), slices.Min(row.Samples), slices.Max(row.Samples)
	if len(last) > 0 {
		row.Decay = median(last) / median(first)
	}
	row.P50 = medianOf(same, func(s *sample) float64 { return float64(s.Total.P50) })
	row.P99 = medianOf(same, func(s *sample) float64 { return float64(s.Total.P99) })
	row.Servers = medianOf(same, func(s *sample) float64 { return s.Cost.Servers })
	row.Client = medianOf(same, func(s *sample) float64 { return s.Cost.Client })
	row.Raft = RaftWork{
		Messages: medianOf(same, func(s *sample) float64 { return s.Cost.Raft.Messages }),
		Frames:   medianOf(same, func(s *sample) float64 { return s.Cost.Raft.Frames }),
		Entries:  medianOf(same, func(s *sample) float64 { return s.Cost.Raft.Entries }),
		Syncs:    medianOf(same, func(s *sample) float64 { return s.Cost.Raft.Syncs }),
	}
	row.Aborts = medianOf(same, func(s *sample) float64 { return s.AbortsPerCommit })
	return row
}

func medianOf(samples []*sample, of func(*sample) float64) float64 {
	var values []float64
	for _, s := range samples {
		values = append(values, of(s))
	}
	return median(values)
}

// median returns the mean of the two middle values if there is no single one.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

func (r *Comparison) setCommand(line string) { r.Command = line }

// print writes the result as text.
func (r *Comparison) print(w io.Writer) error {
	p := &printer{w: w}
	p.f("%s: values of %d bytes, %d keys; medians of %d turns of %d rounds of %.3g s\n", r.Workload, r.ValueSize, r.Keys,
		r.Turns, r.Rounds, r.Seconds)
	if r.Regions > 1 {
		p.f("the keys of Shoal are in %d regions\n", r.Regions)
	}
	p.f("each turn on fresh clusters of three, with fsync\n")
	last := ""
	for i := range r.Rows {
		row := &r.Rows[i]
		if row.Operation != last {
			last = row.Operation
			p.f("\n%-4s %7s  %-10s %8s %8s %8s %6s %6s %8s %8s %8s %8s %7s %7s %6s %6s %8s\n", last, "clients", "",
				"ops/s", "least", "most", "ratio", "decay", "p50 ms", "p99 ms", "max ms", "CPU µs", "client", "MiB", "gRPC",
				"errors", "disk MiB")
		}
		p.f("%12d  %-10s %8.0f %8.0f %8.0f %6.2f %6.2f %8.2f %8.2f %8.2f %8.1f %7.1f %7d %5.0f%% %6d %8d\n",
			row.Clients, row.Peer, row.PerSecond, row.Least, row.Most, row.Ratio, row.Decay, row.P50/1000, row.P99/1000,
			float64(row.Max)/1000, row.Servers, row.Client, row.Memory>>20, 100*row.PerSecond/row.Calls, row.Errors,
			row.Disk>>20)
	}
	for _, row := range r.Rows {
		if row.Aborts > 0 {
			p.f("%s, %d clients: %.2f aborts per commit\n", row.Peer, row.Clients, row.Aborts)
		}
	}
	p.f("\nratio: operations per second of the first store ÷ this one's; decay: last round ÷ first round\n")
	p.f("max ms: the longest wait for an answer in all rounds\n")
	p.f("CPU µs: CPU time of one operation in all servers together; client: in the clients\n")
	p.f("MiB, disk MiB: the most memory and the largest size of files, of all servers together\n")
	p.f("gRPC: share of the empty calls that as many callers can do here\n")
	if r.Command != "" {
		p.f("again: %s\n", r.Command)
	}
	return p.err
}
