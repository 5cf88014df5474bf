package bench

import (
	"net/url"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"go.etcd.io/etcd/server/v3/embed"
)

const etcdUse = "etcd-member"

// etcdCommand runs one member of etcd with etcd's own defaults, from the module that the scheduler embeds, so
// that a comparison needs no other program. Its flags are etcd's.
func etcdCommand() *cobra.Command {
	c := embed.NewConfig()
	var clients, advertised, peers, advertisedPeers string
	cmd := &cobra.Command{
		Use: etcdUse, Short: "Run a member of etcd, for `shoal bench compare`", Hidden: true, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			for _, list := range []struct {
				to   *[]url.URL
				from string
			}{
				{&c.ListenClientUrls, clients},
				{&c.AdvertiseClientUrls, advertised},
				{&c.ListenPeerUrls, peers},
				{&c.AdvertisePeerUrls, advertisedPeers},
			} {
				u, err := url.Parse(list.from)
				if err != nil {
					return errors.WithStack(err)
				}
				*list.to = []url.URL{*u}
			}
			server, err := embed.StartEtcd(c)
			if err != nil {
				return errors.Annotate(err, "start etcd")
			}
			return <-server.Err()
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.Name, "name", "", "`name` of the member")
	f.StringVar(&c.Dir, "data-dir", "", "`directory` of the data")
	f.StringVar(&clients, "listen-client-urls", "", "`URL` for clients")
	f.StringVar(&advertised, "advertise-client-urls", "", "the same `URL`, as clients see it")
	f.StringVar(&peers, "listen-peer-urls", "", "`URL` for the other members")
	f.StringVar(&advertisedPeers, "initial-advertise-peer-urls", "", "the same `URL`, as the other members see it")
	f.StringVar(&c.InitialCluster, "initial-cluster", "", "`name=URL` of each member")
	f.Int64Var(&c.QuotaBackendBytes, "quota-backend-bytes", 0, "largest `bytes` of the database")
	f.UintVar(&c.MaxTxnOps, "max-txn-ops", embed.DefaultMaxTxnOps, "largest `number` of operations of a transaction")
	return cmd
}
