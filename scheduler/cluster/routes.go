package cluster

// Clients look up routes: regions, their leaders, and the addresses of stores. Under the lock of the whole
// machine, each look-up would wait for the checkers of a heartbeat, or for a round of the balancers. A copy
// of the routes would double the memory of the regions' index. So the shell provides a second lock, which the
// Cluster holds only for the moment in which it replaces a region or a store.

// Locker is the writer's side of that lock.
type Locker interface {
	Lock()
	Unlock()
}

// ShareRoutes sets the lock. Its readers may call Meta, Store, Stores, LikelyLeader and the methods that find
// or scan regions, at the same time as any change.
func (p *Cluster) ShareRoutes(l Locker) { p.routes = l }

// unshared is the Locker of a Cluster without concurrent readers.
type unshared struct{}

func (unshared) Lock()   {}
func (unshared) Unlock() {}
