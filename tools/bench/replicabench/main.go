// Command replicabench compares package replica with other raft libraries for Go:
//
//	make measure NAME=replica
//	make measure NAME=replica FLAGS="-groups 48 -clients 256 -libraries replica,dragonboat"
//
// Each library replicates the same state machine with three processes on this machine, and syncs its log
// before it acknowledges a command. The clients are goroutines in the process that leads their group, so the
// figures have no cost of a network between clients and leader. This is a separate module, so that programs
// that use Shoal do not download the other libraries.
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == memberCommand {
		exit(runMember(os.Args[2:]))
	}
	exit(run())
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// settings are what the flags choose.
type settings struct {
	libraries []string
	clients   []int
	groups    int
	rounds    int
	duration  time.Duration
	dir       string
	profiles  string
	release   string
}

// released is package replica of an earlier release.
const released = "replica-release"

func run() error {
	var s settings
	names := flag.String("libraries", "replica,replica-release,replica-bbolt,raft-boltdb,raft-wal,dragonboat",
		"libraries to compare")
	flag.StringVar(&s.release, "release", "", "this program as a release has built it, for the library "+released)
	clients := flag.String("clients", "1,16,64,256", "numbers of clients; 0 measures idle groups")
	flag.IntVar(&s.groups, "groups", 1, "number of groups, among which the clients are distributed")
	flag.IntVar(&s.rounds, "rounds", 5, "measurements of each library, in turns; the table has the medians")
	flag.DurationVar(&s.duration, "duration", 10*time.Second, "duration of a measurement")
	flag.StringVar(&s.dir, "dir", "", "directory on the disk to measure; default: that for temporary files")
	flag.StringVar(&s.profiles, "profiles", "", "directory for the CPU profiles of all members")
	flag.Parse()
	s.libraries = strings.Split(*names, ",")
	for _, name := range s.libraries {
		if name == released && s.release == "" {
			return fmt.Errorf("the library %s needs -release", released)
		}
		if name != released && libraries[name] == nil {
			return fmt.Errorf("unknown library %q", name)
		}
	}
	for _, n := range strings.Split(*clients, ",") {
		number, err := strconv.Atoi(n)
		if err != nil || number < 0 {
			return fmt.Errorf("-clients must be numbers, not %q", n)
		}
		s.clients = append(s.clients, number)
	}
	return s.measure()
}

// load is one line of the table.
type load struct {
	clients int
	library string
}

func (s *settings) start(library string) (*cluster, error) {
	if library == released {
		return startCluster(s.release, "replica", s.groups, s.dir)
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return startCluster(self, library, s.groups, s.dir)
}

func (s *settings) measure() error {
	results := map[load][]result{}
	for range s.rounds {
		for _, library := range s.libraries {
			c, err := s.start(library)
			if err != nil {
				return fmt.Errorf("%s: %w", library, err)
			}
			for _, clients := range s.clients {
				o := order{Clients: clients, Duration: s.duration}
				if s.profiles != "" {
					o.Profile = filepath.Join(s.profiles, fmt.Sprintf("%s-%d-%d", library, s.groups, clients))
				}
				r, err := c.load(order{Clients: clients, Duration: s.duration / 5}) // a warm-up
				if err == nil {
					r, err = c.load(o)
				}
				if err != nil {
					c.close()
					return fmt.Errorf("%s with %d clients: %w", library, clients, err)
				}
				results[load{clients, library}] = append(results[load{clients, library}], r)
			}
			c.close()
		}
	}
	s.print(results)
	return nil
}

func (s *settings) print(results map[load][]result) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 1, ' ', tabwriter.AlignRight|tabwriter.Debug)
	fmt.Fprintln(w, "\tgroups\tclients\tlibrary\ta second\tleast – most\tp50 ms\tp99 ms\tCPU µs\tCPU %\t")
	fmt.Fprintln(w, "\t--:\t--:\t---\t--:\t--:\t--:\t--:\t--:\t--:\t")
	for _, clients := range s.clients {
		for _, library := range s.libraries {
			all := results[load{clients, library}]
			slices.SortFunc(all, func(a, b result) int { return int(a.rate() - b.rate()) })
			r := all[len(all)/2]
			fmt.Fprintf(w, "\t%d\t%d\t%s\t%.0f\t%.0f – %.0f\t%.2f\t%.2f\t%.0f\t%.1f\t\n", s.groups, clients, library,
				r.rate(), all[0].rate(), all[len(all)-1].rate(), r.quantile(50), r.quantile(99), r.cpuPerCommand(),
				100*r.CPU.Seconds()/r.Duration.Seconds())
		}
	}
	w.Flush()
}
