package daemon

import (
	"context"
	stderrors "errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
)

const (
	// checkEvery is the interval of the checks of the next start.
	checkEvery = 15 * time.Second
	// repeatEvery is the interval at which the log repeats that the next start would fail.
	repeatEvery = time.Hour
	// longestProblem limits the text that a store sends with each heartbeat, in bytes.
	longestProblem = 600
)

// NextStart regularly checks whether a running service could start again. A service reads its configuration
// and its keys only at its start. Their loss would otherwise show months later, when the process that could
// still have served a backup has ended.
type NextStart struct {
	file  string
	check func(context.Context, Service) error
	fails prometheus.Gauge
}

// NewNextStart returns the checks for a service. file is its configuration file, or empty. check must change
// nothing, may return files.ErrNotChecked, and may still run while the service closes.
func NewNextStart(file string, check func(context.Context, Service) error) *NextStart {
	return &NextStart{file: file, check: check, fails: prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "shoal_next_start_fails",
		Help: "1 if the process could not start again with its present configuration file, certificates and keys.",
	})}
}

// CheckDataDir returns an error if the next start would use another data directory that has nothing in it.
// That follows from a configuration file that was emptied or replaced, and any key passes the check there.
func CheckDataDir(running, next string) error {
	if entries, _ := os.ReadDir(next); next == running || len(entries) > 0 { // a start cannot use an unreadable one
		return nil
	}
	return fmt.Errorf("the data is in %s, but the configuration now names the data directory %s, which has none",
		running, next)
}

// Metric returns the metric with the result.
func (n *NextStart) Metric() prometheus.Collector { return n.fails }

// reporter is a Service that is part of the cluster's health.
type reporter interface {
	// ReportNextStart receives the reason why the next start would fail, or "".
	ReportNextStart(problem string)
}

// watch checks until ctx ends. It reports a failure only if the check before has failed too, because an
// administrator replaces a certificate and its key one after the other.
func (n *NextStart) watch(ctx context.Context, service Service, logger *zap.Logger) {
	var reported, omitted string
	var reportedAt time.Time
	for failed := false; ; {
		err := n.checkLater(ctx, service)
		if ctx.Err() != nil {
			return
		}
		if stderrors.Is(err, files.ErrNotChecked) {
			if err.Error() != omitted {
				logger.Info("the check of the next start is incomplete", zap.String("reason", err.Error()))
			}
			omitted, err = err.Error(), nil
		}
		problem := ""
		if err != nil && failed {
			problem = err.Error()
		}
		failed = err != nil
		if problem != reported || problem != "" && time.Since(reportedAt) >= repeatEvery {
			reported, reportedAt = problem, time.Now()
			n.report(problem, service, logger)
		}
	}
}

// checkLater waits for the time of the next check, and returns its result.
func (n *NextStart) checkLater(ctx context.Context, service Service) error {
	result := make(chan error, 1)
	timer := time.AfterFunc(checkEvery, func() {
		if files.IsStream(n.file) {
			result <- fmt.Errorf("the configuration and the keys are %w, because %s is a pipe", files.ErrNotChecked, n.file)
		} else {
			result <- n.check(ctx, service)
		}
	})
	defer timer.Stop()
	select {
	case err := <-result:
		return err
	case <-ctx.Done(): // the process ends, and a key on a mount that hangs must not prevent that
		return ctx.Err()
	}
}

func (n *NextStart) report(problem string, service Service, logger *zap.Logger) {
	if problem == "" {
		n.fails.Set(0)
		logger.Info("the check of the next start passes again")
	} else {
		n.fails.Set(1)
		logger.Error("the next start would fail: keep this process running until that is repaired, or its data is saved",
			zap.String("reason", problem))
	}
	if r, ok := service.(reporter); ok {
		r.ReportNextStart(strings.ToValidUTF8(problem[:min(len(problem), longestProblem)], ""))
	}
}
