package worker

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/buildkit/session"
	"google.golang.org/grpc/health/grpc_health_v1"
)

func TestSessionLastsAsLongAsItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sessions, _ := session.NewManager()
		client, _ := session.NewSession(t.Context(), "key")
		clientEnd, workerEnd := net.Pipe()
		go client.Run(t.Context(), func(_ context.Context, _ string, header map[string][]string) (net.Conn, error) {
			return clientEnd, OpenSession(clientEnd, header)
		})
		go serveSession(t.Context(), workerEnd, sessions)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		caller, err := sessions.Get(ctx, client.ID(), false)
		if err != nil {
			t.Fatal(err)
		}
		_, err = grpc_health_v1.NewHealthClient(caller.Conn()).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
		if err != nil || caller.SharedKey() != "key" {
			t.Errorf("call to the client with the key %q: %v", caller.SharedKey(), err)
		}

		client.Close()
		synctest.Wait()
		if caller, _ := sessions.Get(ctx, client.ID(), true); caller != nil {
			t.Error("the session has outlasted its connection")
		}
	})
}
