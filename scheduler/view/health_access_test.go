package view_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/view"
)

func TestHealthNoticesATokenWithoutAGrant(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Run(time.Minute, nil)
	l := leader{c}
	_, save, err := c.Term.CreateToken(api.NewToken{Name: "shop", Hash: api.TokenHash("1")}, machine.KeyUser{}, l.Now())
	require.NoError(t, c.Save(save, err))
	require.Contains(t, view.Examine(l, nil).Headline, "gateways refuse 1 token whose name has no grant")
	require.NoError(t, c.Save(c.Term.Grant(access.Grant{Certificate: "shop", Right: access.Write})))
	require.NotContains(t, view.Examine(l, nil).Headline, "token")
}
