package playground

import (
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/services/gateway"
)

// chooseFreePorts replaces each port that a playground can have, also those of the stores that it may add
// later. Playgrounds that start at the same time get different ports.
func (o *Options) chooseFreePorts() error {
	usual := []int{gateway.Port}
	for i := range o.Schedulers * schedulerStep {
		usual = append(usual, o.schedulerPort()+i)
	}
	for i := range maxStores {
		usual = append(usual, o.storePort()+i, statusPort+i)
	}
	free, err := rpc.FreeAddresses(o.Host, len(usual))
	o.free = make(map[int]string)
	for i, addr := range free {
		o.free[usual[i]] = addr
	}
	return err
}
