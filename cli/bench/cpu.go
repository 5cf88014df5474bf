package bench

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pingcap/errors"
	psnet "github.com/shirou/gopsutil/v4/net"
	"github.com/shirou/gopsutil/v4/process"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/rpc"
)

// servers holds the addresses of a cluster. The processes that listen on these addresses are the cluster's
// processes on this machine. This works however a process was started, and excludes other clusters on the
// machine.
type servers struct {
	schedulers, stores, status []string
	security                   rpc.Security
}

// findServers asks the scheduler for the stores.
func findServers(ctx context.Context, pd string, files rpc.Files) (*servers, error) {
	api, err := pdapi.NewSecure(pd, files)
	if err != nil {
		return nil, err
	}
	stores, err := api.Stores(ctx)
	if err != nil {
		return nil, err
	}
	s := &servers{security: api.Security()}
	for e := range strings.SplitSeq(pd, ",") {
		if _, rest, found := strings.Cut(e, "://"); found {
			e = rest
		}
		s.schedulers = append(s.schedulers, e)
	}
	for _, store := range stores {
		s.stores = append(s.stores, store.Store.Address)
		s.status = append(s.status, store.Store.StatusAddress)
	}
	return s, nil
}

// CPU is the CPU time of a run, user and system together.
type CPU struct {
	// Stores and Scheduler are known only if all of them run on this machine.
	Known     bool          `json:"known"`
	Stores    time.Duration `json:"stores_ns"`
	Scheduler time.Duration `json:"scheduler_ns"`
	Client    time.Duration `json:"client_ns"`
	// Busiest is the time of the store that has used the most.
	Busiest time.Duration `json:"busiest_store_ns"`
	// Gone counts server processes that ended during the run. The time that they used after the last sample is
	// missing.
	Gone int `json:"gone,omitempty"`
}

// usage samples the servers' processes during a run. A goroutine takes samples regularly, so that little is
// lost when a process is killed.
type usage struct {
	servers *servers
	client  time.Duration
	known   bool
	seen    map[int32]*spent // by pid; the goroutine owns it until it ends
	stop    context.CancelFunc
	looking sync.WaitGroup
}

// spent is the CPU time of one process at the first and at the latest sample.
type spent struct {
	scheduler   bool
	first, last time.Duration
	gone        bool
}

const lookEvery = time.Second

// locate finds the servers' processes, which can take seconds on a busy machine.
func (s *servers) locate() *usage {
	u := &usage{servers: s, seen: map[int32]*spent{}}
	u.known = u.find()
	return u
}

// begin takes the first sample. Nothing slow may happen between it and the beginning of the measured time,
// or the CPU time would include that of operations which are not counted.
func (u *usage) begin() {
	u.look()
	for _, s := range u.seen {
		s.first = s.last
	}
	u.client = ownTime()
	ctx, cancel := context.WithCancel(context.Background())
	u.stop = cancel
	u.looking.Go(func() {
		for wait.Sleep(ctx, lookEvery) {
			u.look()
			if u.someoneMissing() {
				u.find()
			}
		}
	})
}

func (u *usage) end() CPU {
	c := CPU{Client: ownTime() - u.client}
	u.stop()
	u.looking.Wait()
	u.look()
	known := u.find()
	c.Known = u.known && known
	for _, s := range u.seen {
		if s.scheduler {
			c.Scheduler += s.last - s.first
		} else {
			c.Stores += s.last - s.first
			c.Busiest = max(c.Busiest, s.last-s.first)
		}
		if s.gone {
			c.Gone++
		}
	}
	return c
}

// find finds the processes that listen on the addresses. A process that was not there at the beginning has
// done all its work during the run. find reports whether it found every address.
func (u *usage) find() bool {
	if len(u.servers.schedulers)+len(u.servers.stores) == 0 {
		return true // saves the search, which takes long on a busy machine
	}
	pids, err := listeners()
	if err != nil {
		return false
	}
	all := true
	note := func(addrs []string, scheduler bool) {
		for _, addr := range addrs {
			pid, ok := pids.of(addr)
			if !ok {
				all = false
				continue
			}
			if u.seen[pid] != nil {
				continue
			}
			s := &spent{scheduler: scheduler}
			if t, err := processTime(pid); err == nil {
				s.last = t
			}
			u.seen[pid] = s
		}
	}
	note(u.servers.schedulers, true)
	note(u.servers.stores, false)
	return all
}

func (u *usage) look() {
	for pid, s := range u.seen {
		t, err := processTime(pid)
		// The system may have given the pid to another process, whose CPU time starts at zero.
		if s.gone = s.gone || err != nil || t < s.last; !s.gone {
			s.last = t
		}
	}
}

// memory returns the memory of all processes that still run. It is valid after end.
func (u *usage) memory() int64 {
	total := int64(0)
	for pid, s := range u.seen {
		if !s.gone {
			total += processMemory(pid)
		}
	}
	return total
}

// processMemory returns a process's resident memory without mapped files: a program's own code, and the data
// files that some stores map. On systems that do not report these separately, they are included.
func processMemory(pid int32) int64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if _, rest, found := strings.Cut(string(status), "RssAnon:"); err == nil && found {
		if kib, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64); err == nil {
			return kib << 10
		}
	}
	p, err := process.NewProcess(pid)
	if err != nil {
		return 0 // it has ended
	}
	m, err := p.MemoryInfo()
	if err != nil {
		return 0
	}
	return int64(m.RSS)
}

// someoneMissing reports whether fewer processes run than before: one has ended, and its successor has not
// been found yet.
func (u *usage) someoneMissing() bool {
	living, gone := 0, 0
	for _, s := range u.seen {
		if s.gone {
			gone++
		} else {
			living++
		}
	}
	return gone > 0 && living < len(u.servers.schedulers)+len(u.servers.stores)
}

func processTime(pid int32) (time.Duration, error) {
	p, err := process.NewProcess(pid)
	if err != nil {
		return 0, errors.WithStack(err)
	}
	t, err := p.Times()
	if err != nil {
		return 0, errors.WithStack(err)
	}
	return time.Duration((t.User + t.System) * float64(time.Second)), nil
}

func ownTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// listening maps IP and port on this machine to the process that listens there.
type listening map[string]int32

func listeners() (listening, error) {
	conns, err := psnet.Connections("tcp")
	if err != nil {
		return nil, errors.WithStack(err)
	}
	l := listening{}
	for _, c := range conns {
		if c.Status == "LISTEN" && c.Pid != 0 {
			l[net.JoinHostPort(c.Laddr.IP, strconv.Itoa(int(c.Laddr.Port)))] = c.Pid
		}
	}
	return l, nil
}

// of returns the process that listens on host:port, or on that port of all addresses.
func (l listening) of(addr string) (int32, bool) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return 0, false
	}
	ips, err := net.LookupHost(host)
	if err != nil {
		return 0, false
	}
	for _, ip := range ips {
		if pid, ok := l[net.JoinHostPort(ip, port)]; ok {
			return pid, true
		}
	}
	if !isOwn(ips) {
		return 0, false
	}
	for _, all := range []string{"0.0.0.0", "::", "*"} {
		if pid, ok := l[net.JoinHostPort(all, port)]; ok {
			return pid, true
		}
	}
	return 0, false
}

// isOwn reports whether one of the addresses belongs to this machine.
func isOwn(ips []string) bool {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	for _, a := range addrs {
		own, ok := a.(*net.IPNet)
		for _, ip := range ips {
			if ok && own.IP.Equal(net.ParseIP(ip)) {
				return true
			}
		}
	}
	return false
}
