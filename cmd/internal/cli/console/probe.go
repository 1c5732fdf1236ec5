package console

import (
	"context"
	"errors"
	"time"
)

// probeTimeout limits probe, which only improves an error message.
const probeTimeout = time.Second

// probe dials the daemon again to get the system error, which moby's client hides.
func (c *Console) probe() error {
	cl, err := c.ClientOn("")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	conn, err := cl.Dialer()(ctx)
	if err != nil {
		return err
	}
	return errors.Join(conn.Close())
}
