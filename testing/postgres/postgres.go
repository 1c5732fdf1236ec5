// Package postgres connects tests to the PostgreSQL that testing/images builds.
package postgres

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/minictl/minictl/testing/lab"
)

// Password is the content of the secret that a test gives its database.
const Password = "s3cret"

// ServiceFlags returns the flags of `service create` for a database with a volume, the secret "password" and a port.
func ServiceFlags() []string {
	return []string{
		"--mount", "src=pgdata,dst=/var/lib/postgresql", "--publish", "5432:5432",
		"--secret", "password", "--env", "POSTGRES_PASSWORD_FILE=/run/secrets/password",
	}
}

// Pool returns a pool that keeps size connections open from one host of a lab to port 5432 of another.
func Pool(ctx context.Context, from, to *lab.Host, size int32) (*pgxpool.Pool, error) {
	addr := netip.AddrPortFrom(to.Addr(), 5432)
	c, err := pgxpool.ParseConfig(fmt.Sprintf("postgres://postgres:%s@%s/postgres?sslmode=disable&connect_timeout=5", Password, addr))
	if err != nil {
		return nil, err
	}

	c.MinConns, c.MaxConns = size, size
	c.ConnConfig.DialFunc = from.Dial
	return pgxpool.NewWithConfig(ctx, c)
}
