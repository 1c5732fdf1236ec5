package backends

var Served = served

// WaitingUpdates returns the number of calls of Update that wait for their turn.
func (bs *Backends) WaitingUpdates() int { return bs.updates.Waiting() }
