package gateway

import (
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestRenewalsAndReleasesHaveAllowances(t *testing.T) {
	for name, rate := range map[string]int{"rate": 10, "requests in progress": 0} {
		synctest.Test(t, func(t *testing.T) {
			g := &Gateway{limits: newLimits(rate), allowances: newAllowances(rate)}
			admitted := func(method, target, version string) (n int) {
				for ; ; n++ {
					c := testCall(httptest.NewRecorder(), method, target)
					if c.gateway = g; version != "" {
						c.r.Header.Set("If-Match", version)
					}
					if c.enter() != nil {
						return n
					}
				}
			}
			ordinary := admitted("GET", "/v1/keys/a", "")
			require.Zero(t, admitted("DELETE", "/v1/keys/lock", ""), name)
			require.Equal(t, ordinary, admitted("DELETE", "/v1/keys/lock", "1"), name)
			require.GreaterOrEqual(t, admitted("POST", "/v1/leases/1/renew", ""), leaseRate, name)
			g.allowances = newAllowances(rate)
			require.GreaterOrEqual(t, admitted("DELETE", "/v1/leases/1", ""), leaseRate, name)
		})
	}
}

func TestARenewalGetsAClientFromAFullPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pool[*trivial]{gateway: &Gateway{alive: t.Context()}, most: 1, own: 1, spare: 1, errLimit: busy("1")}
		join := func(method, target string) (*trivial, error) {
			c := testCall(httptest.NewRecorder(), method, target)
			c.cancel, c.timeout = func() {}, maxWait
			defer func() { c.cancel() }()
			return p.join(c, func(*trivial) bool { return false }, func() *trivial { return new(trivial) })
		}
		_, err := join("GET", "/v1/keys/a")
		require.NoError(t, err)
		spare, err := join("POST", "/v1/leases/1/renew")
		require.NoError(t, err)
		_, err = join("POST", "/v1/leases/1/renew")
		require.Equal(t, p.errLimit, err)
		p.leave(spare)
		_, err = join("GET", "/v1/keys/a")
		require.Equal(t, p.errLimit, err)
	})
}
