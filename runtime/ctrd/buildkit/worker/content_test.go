package worker

import (
	"context"
	"net"
	"path/filepath"
	"testing"

	contentapi "github.com/containerd/containerd/api/services/content/v1"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/content/proxy"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/metadata"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/containerd/containerd/v2/plugins/services/content/contentserver"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	bolt "go.etcd.io/bbolt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serveContent returns containerd's database, and a client of its content service.
func serveContent(t *testing.T) (*metadata.DB, content.Store) {
	t.Helper()
	blobs, err := local.NewStore(t.TempDir())
	must(t, err)
	file, err := bolt.Open(filepath.Join(t.TempDir(), "meta.db"), 0o600, nil)
	must(t, err)
	t.Cleanup(func() { _ = file.Close() })
	db := metadata.NewDB(file, blobs, nil)
	must(t, db.Init(t.Context()))

	listener := bufconn.Listen(1 << 16)
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	contentapi.RegisterContentServer(server, contentserver.New(db.ContentStore()))
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	dial := func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
	conn, err := grpc.NewClient("passthrough:///content", grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return db, proxy.NewContentStore(conn)
}

func TestBlobThatTwoBuildsWroteOutlastsTheFirstBuildsCache(t *testing.T) {
	ctx := namespaces.WithNamespace(t.Context(), Namespace)
	db, client := serveContent(t)
	manager := metadata.NewLeaseManager(db)
	store := leasingStore{Store: client, leases: manager}

	// BuildKit learns a layer's digest only by writing it.
	layer := []byte("an empty layer")
	writeLayer := func(build string) error {
		_, err := manager.Create(ctx, leases.WithID(build))
		must(t, err)
		ctx := leases.WithLease(ctx, build)
		writer, err := store.Writer(ctx, content.WithRef(build))
		must(t, err)
		_, err = writer.Write(layer)
		must(t, err)
		return writer.Commit(ctx, 0, digest.FromBytes(layer))
	}
	pruneAndFindLayer := func(build string) error {
		must(t, manager.Delete(ctx, leases.Lease{ID: build}))
		_, err := db.GarbageCollect(ctx)
		must(t, err)
		_, err = store.Info(ctx, digest.FromBytes(layer))
		return err
	}

	must(t, writeLayer("first"))
	if err := writeLayer("second"); !errdefs.IsAlreadyExists(err) {
		t.Fatalf("the second commit: %v", err)
	}
	if err := pruneAndFindLayer("first"); err != nil {
		t.Errorf("the second build has lost its layer: %v", err)
	}
	if err := pruneAndFindLayer("second"); !errdefs.IsNotFound(err) {
		t.Errorf("the layer outlasts both builds: %v", err)
	}
}
