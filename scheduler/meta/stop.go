package meta

import (
	"context"
	"sync"

	"github.com/pingcap/errors"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.uber.org/zap"
)

// errRemoved means that etcd has stopped without a request.
var errRemoved = errors.NewNoStackError("etcd has stopped, as it does when its member was removed from its group. " +
	"A removed scheduler cannot return with its data: start it with an empty data directory and --join")

// errClosed is the result of a read after Close.
var errClosed = errors.NewNoStackError("this scheduler has stopped")

// database keeps etcd's file open while the member has readers. When etcd learns of its removal, it stops by
// itself and closes the file, and any later read panics. A check before each read would leave a gap, and
// would not cover the requests that etcd's own services answer. But etcd first waits for the goroutines that
// are attached to it, so one of them waits until the member has ended its readers.
type database struct {
	// reading is held for reading by the users of a LocalReader, which may outlast the member.
	reading  sync.RWMutex
	released chan struct{}
}

// hold keeps the file open until release. After an error, etcd may have closed the file already.
func (d *database) hold(s *etcdserver.EtcdServer) error {
	d.released = make(chan struct{})
	s.GoAttach(func() { <-d.released })
	if isClosed(s.StoppingNotify()) {
		return errRemoved
	}
	return nil
}

// release lets etcd close the file. It may be called repeatedly.
func (d *database) release() {
	d.reading.Lock()
	defer d.reading.Unlock()
	if !isClosed(d.released) {
		close(d.released)
	}
}

// watch reports an error if etcd stops without a request, and ends a start that is in progress.
func (n *Member) watch(endStart context.CancelFunc) {
	select {
	case <-n.etcd.Server.StoppingNotify():
		n.fail(errRemoved)
		endStart()
	case <-n.ctx.Done():
	}
}

// whyNotStarted returns the cause of a start that has failed with err.
func (n *Member) whyNotStarted(err error) error {
	if isClosed(n.etcd.Server.StoppingNotify()) {
		return errRemoved
	}
	return err
}

// abort stops a member whose etcd has never been ready, and therefore does not stop gracefully.
func (n *Member) abort() {
	n.cancel()
	n.watching.Wait()
	n.database.release()
	n.etcd.Server.HardStop()
	n.stopEtcd()
}

// Close stops the member and cancels running calls. Resign a Leadership first.
func (n *Member) Close() {
	n.cancel()
	n.watching.Wait()
	if err := n.client.Close(); err != nil && !errors.ErrorEqual(err, context.Canceled) {
		n.cfg.Logger.Warn("closing etcd's client", zap.Error(err))
	}
	n.stopEtcd()
}

// stopEtcd first ends the clients' requests, which need etcd. etcd then transfers its leadership to another
// member.
func (n *Member) stopEtcd() {
	n.closing.Store(true)
	n.ports.stopClients()
	n.database.release()
	n.etcd.Close()
	n.ports.close()
}
