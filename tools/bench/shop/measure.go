package main

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"
)

type timing struct {
	warmup, duration time.Duration
	servers          []string
}

// figures are those of one run. CPU is the servers' time for one operation.
type figures struct {
	Rate float64 `json:"rate"`
	P50  float64 `json:"p50_ms"`
	P99  float64 `json:"p99_ms"`
	CPU  float64 `json:"cpu_us"`
}

// measure counts the operations that end within the measured time. Any failure ends the run.
func measure(ctx context.Context, s shop, l load, t timing) (figures, error) {
	operation, from := operations[l.operation], time.Now().Add(t.warmup)
	to := from.Add(t.duration)
	latencies := make([][]time.Duration, l.clients)
	group, ctx := errgroup.WithContext(ctx)
	for client := range l.clients {
		group.Go(func() error {
			for began := time.Now(); began.Before(to); {
				if err := operation(ctx, s); err != nil {
					return err
				}
				ended := time.Now()
				if ended.After(from) && ended.Before(to) {
					latencies[client] = append(latencies[client], ended.Sub(began))
				}
				began = ended
			}
			return nil
		})
	}
	time.Sleep(time.Until(from))
	before, errBefore := cpuTime(t.servers)
	time.Sleep(time.Until(to))
	after, errAfter := cpuTime(t.servers)
	if err := errors.Join(group.Wait(), errBefore, errAfter); err != nil {
		return figures{}, err
	}
	all := slices.Concat(latencies...)
	if len(all) == 0 {
		return figures{}, errors.New("no operation has ended in the measured time")
	}
	slices.Sort(all)
	n, cpu := float64(len(all)), float64((after - before).Microseconds())
	milliseconds := func(percentile int) float64 { return all[len(all)*percentile/100].Seconds() * 1000 }
	return figures{n / t.duration.Seconds(), milliseconds(50), milliseconds(99), cpu / n}, nil
}

// cpuTime returns the CPU time of some processes and their descendants, also of the ended ones.
func cpuTime(pids []string) (sum time.Duration, _ error) {
	const tick = time.Second / 100 // Linux reports these times in hundredths of a second
	all, err := procfs.AllProcs()
	stats := make(map[int]procfs.ProcStat)
	for _, p := range all {
		if stat, err := p.Stat(); err == nil {
			stats[p.PID] = stat
		}
	}
	for pid, stat := range stats {
		for pid != 0 && !slices.Contains(pids, strconv.Itoa(pid)) {
			pid = stats[pid].PPID
		}
		if pid != 0 {
			sum += time.Duration(int(stat.UTime+stat.STime)+stat.CUTime+stat.CSTime) * tick
		}
	}
	return sum, err
}
