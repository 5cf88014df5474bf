package gateway

import (
	"context"
	stderrors "errors"
	"net/http"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// /health fails if another gateway or a restart may serve what this one cannot. It succeeds while the whole
// cluster is down, because otherwise all gateways would leave the load balancer at once.

func (c *call) health() error {
	now, secure := time.Now(), c.gateway.options.Files.Enabled()
	switch {
	case c.gateway.draining.Err() != nil:
		return errStopping
	case c.state.other != nil:
		return c.state.usable(secure, now)
	case c.state.failsAlone(secure, now): // /health needs no certificate, so it hides the reason
		return errcode.Errorf(errcode.Unavailable, "this gateway cannot read the cluster's state: see its log")
	case c.gateway.cutOff.Load():
		return errcode.Errorf(errcode.Unavailable, "this gateway reaches no store, although stores run: see its log")
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"health":"true"}` + "\n")
	return nil
}

// failsAlone reports whether the state is missing for a reason that other gateways may not have. A
// scheduler's silence can be a fault of this machine's network, so it counts as soon as it makes the gateway
// refuse requests.
func (s *state) failsAlone(secure bool, now time.Time) bool {
	refused, answered := stderrors.AsType[*pdapi.Error](s.err)
	switch {
	case s.read.IsZero(), stderrors.As(s.err, new(*rpc.HandshakeError)):
		return true
	case answered:
		return refused.Code == http.StatusForbidden
	}
	return s.usable(secure, now) != nil && !stderrors.Is(s.err, syscall.ECONNREFUSED)
}

// probeStores keeps Gateway.cutOff up to date.
func (g *Gateway) probeStores() {
	var silent silence
	for wait.Sleep(g.alive, readEvery) {
		stores, _ := g.cluster.API().Stores(g.alive) // without a scheduler, nothing shows that stores run
		err := g.reachAny(stores)
		cutOff := silent.observe(stores, err)
		if cutOff && !g.cutOff.Load() {
			g.log.Warn("no store answers this gateway, although stores report to the scheduler", zap.Error(err))
		}
		g.cutOff.Store(cutOff)
	}
}

// reachAny returns an error if there are stores, and none of them answers.
func (g *Gateway) reachAny(stores []api.Store) (err error) {
	for i := range stores {
		if err = g.reach(stores[i].Store.Id); err == nil {
			break
		}
	}
	return err
}

func (g *Gateway) reach(store uint64) error {
	ctx, cancel := context.WithTimeout(g.alive, 2*time.Second)
	defer cancel()
	conn, err := g.cluster.Store(ctx, store)
	if err == nil {
		_, err = grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	}
	return err
}

// silence is a series of probes that no store has answered. The scheduler shows dead stores as up for some
// time, so only new heartbeats prove that stores run.
type silence struct {
	heartbeats string
	changes    int
}

// observe records a probe, and reports whether stores have kept reporting during the silence. That needs
// three changes of the heartbeats: the first probe of a series always counts as a change, and the second
// change may come from a store that is just starting.
func (s *silence) observe(stores []api.Store, err error) bool {
	var heartbeats strings.Builder
	for i := range stores {
		heartbeats.WriteString(stores[i].Status.LastHeartbeat)
	}
	if err == nil {
		*s = silence{}
	} else if heartbeats.String() != s.heartbeats {
		*s = silence{heartbeats.String(), s.changes + 1}
	}
	return s.changes > 2
}
