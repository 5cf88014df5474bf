package server

import (
	"context"
	stderrors "errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/recovery"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// storeRecovery recovers from stores that are permanently lost, when an administrator requests it. It does
// the same as `shoal ctl recover plan` and `apply`, without the review of the plan in between.
//
//	begin    marks the stores as destroyed, durably: their regions get new replicas elsewhere
//	collect  asks every other store for its replicas; all stores must answer
//	recover  makes the best survivor of each region without a majority the only member (package recovery);
//	         rejected orders go into the next plan
//	end      when a plan is empty, after the timeout, or after an abort. It also ends with the term, and the
//	         next leader does not continue it: repeat the same request
type storeRecovery struct {
	t  *term
	mu sync.Mutex
	// end stops the running recovery; nil if there is none.
	end    context.CancelCauseFunc
	stages []api.RecoveryStage
	// waits is the step for which the running recovery waits.
	waits api.RecoveryStage
}

const (
	// collectEvery is the interval at which stores are asked for their replicas.
	collectEvery = time.Second
	// storePatience is the timeout of a request to one store.
	storePatience = 10 * time.Second
	// maxStages and maxDetails limit the listed steps.
	maxStages  = 200
	maxDetails = 100
)

var (
	errRecoveryRuns = errors.New("[PD:unsaferecovery:ErrUnsafeRecoveryIsRunning]unsafe recovery is running")
	errNoRecovery   = errors.New("no unsafe recovery is running")
	errAborted      = errors.New("aborted by hand")
	errTooLong      = errors.New("its time is up")
)

// Begin marks the stores as destroyed and starts the recovery. After an error no recovery runs, but some of
// the stores may already be marked.
func (u *storeRecovery) Begin(lost []uint64, limit time.Duration) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case u.end != nil:
		return errRecoveryRuns
	case !u.t.leadership.Confirm():
		return machine.ErrNotLeader
	}
	for _, id := range lost {
		err := u.t.sequencer.change(func(machine.Now) (*machine.Save, error) { return u.t.machine.DeleteStore(id, true) })
		var buried *cluster.TombstoneError
		if err != nil && !stderrors.As(err, &buried) {
			return err
		}
	}
	ctx, end := context.WithCancelCause(context.Background())
	u.end, u.stages, u.waits = end, nil, api.RecoveryStage{}
	u.enter(api.RecoveryStage{
		Info:    "Unsafe recovery enters collect report stage",
		Details: []string{"failed stores " + numbers(lost)},
	})
	u.t.running.Go(func() {
		select {
		case <-u.t.leadership.Lost():
			end(machine.ErrNotLeader)
		case <-ctx.Done():
		}
	})
	u.t.running.Go(func() {
		ctx, cancel := context.WithTimeoutCause(ctx, limit, errTooLong)
		defer cancel()
		u.conclude(u.run(ctx, lost))
	})
	return nil
}

// Abort ends the running recovery.
func (u *storeRecovery) Abort() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.end == nil {
		return errNoRecovery
	}
	u.end(errAborted)
	return nil
}

// Show returns the steps, and the one for which the recovery waits.
func (u *storeRecovery) Show() []api.RecoveryStage {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case len(u.stages) == 0:
		return []api.RecoveryStage{{Info: "No on-going recovery."}}
	case u.end != nil && u.waits.Info != "":
		return append(slices.Clone(u.stages), u.waits)
	}
	return slices.Clone(u.stages)
}

// enter records a step. The caller holds the mutex.
func (u *storeRecovery) enter(s api.RecoveryStage) {
	s.Time = u.t.clocks.Wall().Format("2006-01-02 15:04:05.000")
	s.Details = few(s.Details)
	u.t.log.Warn(s.Info, zap.Any("actions", s.Actions), zap.Strings("details", s.Details))
	if len(u.stages) < maxStages {
		u.stages = append(u.stages, s)
	}
}

func (u *storeRecovery) conclude(hopeless []uint64, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	s := api.RecoveryStage{Info: "Unsafe recovery finished"}
	if err != nil {
		s.Info = "Unsafe recovery failed: " + err.Error()
	}
	if len(hopeless) > 0 {
		s.Details = []string{"no replica survives of the regions " + numbers(hopeless) +
			": their keys are lost, and cannot be written"}
	}
	u.stages = u.stages[:min(len(u.stages), maxStages-1)]
	u.enter(s)
	u.end(nil)
	u.end = nil
}

// run continues until no region needs recovery. It returns the regions that cannot be recovered.
func (u *storeRecovery) run(ctx context.Context, lost []uint64) (hopeless []uint64, err error) {
	last := ""
	for {
		replicas, err := u.collect(ctx, lost)
		if err != nil {
			return nil, err
		}
		plan := recovery.Make(lost, replicas, u.t.regionIDs())
		if len(plan.Regions) == 0 {
			return plan.Hopeless, nil
		}
		u.mu.Lock()
		if s := recovered(plan); fmt.Sprint(s.Actions) != last {
			last = fmt.Sprint(s.Actions)
			u.enter(s)
		}
		u.mu.Unlock()
		u.recoverRegions(ctx, plan)
		if !wait.Sleep(ctx, collectEvery) {
			return nil, context.Cause(ctx)
		}
	}
}

// collect asks all stores except the lost ones for their replicas, until all have answered: a silent store
// may have the best surviving replica.
func (u *storeRecovery) collect(ctx context.Context, lost []uint64) ([]recovery.Replica, error) {
	for {
		var replicas []recovery.Replica
		var missing, answered []uint64
		var why []string
		for _, s := range u.t.stores() {
			if s.Meta.State == metapb.StoreState_Tombstone || slices.Contains(lost, s.ID()) {
				continue
			}
			held, err := within(ctx, func(ctx context.Context) ([]recovery.Replica, error) {
				return recovery.Replicas(ctx, u.t.security, s.Meta.StatusAddress)
			})
			if err != nil {
				missing, why = append(missing, s.ID()), append(why, fmt.Sprintf("store %d: %v", s.ID(), err))
				continue
			}
			answered, replicas = append(answered, s.ID()), append(replicas, held...)
		}
		if len(missing) == 0 {
			return replicas, nil
		}
		u.wait(api.RecoveryStage{
			Info: fmt.Sprintf("Collecting reports from alive stores(%d/%d)", len(answered), len(answered)+len(missing)),
			Details: append([]string{
				"Stores that have reported to PD: " + numbers(answered), "Stores that have not reported to PD: " + numbers(missing),
			}, why...),
		})
		if !wait.Sleep(ctx, collectEvery) {
			return nil, errors.Annotatef(context.Cause(ctx), "stores %s have not reported", numbers(missing))
		}
	}
}

func (u *storeRecovery) wait(s api.RecoveryStage) {
	u.mu.Lock()
	defer u.mu.Unlock()
	s.Time = u.t.clocks.Wall().Format("2006-01-02 15:04:05.000")
	s.Details = few(s.Details)
	u.waits = s
}

// recoverRegions sends each store its orders. The next request for the stores' replicas shows which orders
// failed.
func (u *storeRecovery) recoverRegions(ctx context.Context, plan recovery.Plan) {
	orders := make(map[uint64][]recovery.Order)
	for _, r := range plan.Regions {
		orders[r.Store] = append(orders[r.Store], r.Order)
	}
	var why []string
	for _, s := range u.t.stores() {
		if len(orders[s.ID()]) == 0 {
			continue
		}
		outcomes, err := within(ctx, func(ctx context.Context) ([]recovery.Outcome, error) {
			return recovery.Recover(ctx, u.t.security, s.Meta.StatusAddress, orders[s.ID()])
		})
		if err != nil {
			why = append(why, fmt.Sprintf("store %d: %v", s.ID(), err))
		}
		for _, o := range outcomes {
			if o.Error != "" {
				why = append(why, fmt.Sprintf("store %d: %s", s.ID(), o.Error))
			}
		}
	}
	u.wait(api.RecoveryStage{Info: "Asking again for what is not done", Details: why})
}

// recovered returns the step for a plan.
func recovered(plan recovery.Plan) api.RecoveryStage {
	s := api.RecoveryStage{Info: "Unsafe recovery enters force leader stage", Actions: make(map[string][]string)}
	regions := make(map[uint64][]uint64)
	for _, r := range plan.Regions {
		regions[r.Store] = append(regions[r.Store], r.Region)
		s.Details = append(s.Details, fmt.Sprintf("region %d may lose %s", r.Region, r.MayLose))
	}
	for store, ids := range regions { // order-free: fills a map
		s.Actions[fmt.Sprintf("store %d", store)] = []string{"force leader on regions: " + numbers(ids)}
	}
	return s
}

func few(details []string) []string {
	if n := len(details) - maxDetails; n > 0 {
		return append(slices.Clone(details[:maxDetails]), fmt.Sprintf("and %d more", n))
	}
	return details
}

func within[T any](ctx context.Context, f func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, storePatience)
	defer cancel()
	return f(ctx)
}

func (t *term) regionIDs() []uint64 {
	return read(t, func(p *cluster.Cluster) (ids []uint64) {
		for _, r := range p.Scan(nil, nil, 0) {
			ids = append(ids, r.ID())
		}
		return ids
	})
}

func numbers(ids []uint64) string {
	var words []string
	for _, id := range ids {
		words = append(words, strconv.FormatUint(id, 10))
	}
	return strings.Join(words, ", ")
}
