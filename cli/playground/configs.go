package playground

import (
	"path/filepath"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/cli/schedulercmd"
	"github.com/shoal-kv/shoal/kv/config"
)

// configs are the common configurations of all stores and of all schedulers: the user's files over the
// defaults, with the addresses and directory of the first store and scheduler.
type configs struct {
	store     *config.Config
	scheduler *schedulercmd.Config
}

// loadConfigs reads the files, so that a mistake in them is reported before anything starts. It makes the
// files' names absolute, so that the saved command lines work in any directory.
func (o *Options) loadConfigs() (*configs, error) {
	c := &configs{store: config.Default(), scheduler: schedulercmd.DefaultConfig()}
	if err := loadFile("--kv.config", &o.StoreConfig, c.store.Load); err != nil {
		return nil, err
	}
	if err := loadFile("--pd.config", &o.SchedulerConfig, c.scheduler.Load); err != nil {
		return nil, err
	}
	if err := o.useCertificates(c); err != nil {
		return nil, err
	}
	specs := o.plan(".")
	store, scheduler := specs[o.Schedulers], specs[0]

	kv := c.store
	kv.Server.Addr, kv.Server.StatusAddr = store.addr, store.status
	kv.Server.AdvertiseAddr, kv.Server.AdvertiseStatusAddr = "", ""
	kv.Storage.DataDir = store.dir
	kv.PD.Endpoints = strings.Split(addresses(specs), ",")
	kv.Log.File.Filename = ""
	if o.Engine != "" {
		kv.Storage.Engine = o.Engine
	}
	kv.Storage.EnableTxn = kv.Storage.EnableTxn || o.EnableTxn
	if err := kv.Validate(); err != nil {
		return nil, errors.Annotate(err, "--kv.config")
	}

	pd := c.scheduler
	pd.Name, pd.DataDir = scheduler.name, scheduler.dir
	scheme := "http://" // with --tls, the certificates are still to be made
	if o.files.Enabled() {
		scheme = "https://"
	}
	pd.ClientURLs, pd.PeerURLs = scheme+scheduler.ports[0], scheme+scheduler.ports[1]
	pd.AdvertiseClientURLs, pd.AdvertisePeerURLs, pd.InitialCluster, pd.Join = "", "", "", ""
	pd.Log.File.Filename = ""
	return c, errors.Annotate(pd.Validate(), "--pd.config")
}

// useCertificates uses the certificates of the configuration files for the playground's own requests.
func (o *Options) useCertificates(c *configs) error {
	store, scheduler := c.store.Security.Files(), c.scheduler.Security.Files()
	switch {
	case o.TLS && (store.Enabled() || scheduler.Enabled()):
		return errors.New("--tls makes certificates, and a configuration file names others; leave one of them out")
	case store.Enabled() != scheduler.Enabled():
		return errors.New("only one of --kv.config and --pd.config names certificates; a cluster has TLS for all connections or for none")
	}
	o.files = scheduler
	return nil
}

// loadFile makes the name absolute and reads the file, if the flag is set.
func loadFile(flag string, name *string, load func(file string) error) (err error) {
	if *name == "" {
		return nil
	}
	if *name, err = filepath.Abs(*name); err != nil {
		return errors.WithStack(err)
	}
	return errors.Annotate(load(*name), flag)
}
