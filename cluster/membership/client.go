package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/roster"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/reach"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
)

// JoinClient is the joining host's side of a join. It presents a join token to a manager, and gets a certificate in return.
//
// A token has two parts: the digest of the cluster's CA, by which the host authenticates the manager, and a secret, by which
// the manager authenticates the host.
type JoinClient struct {
	env    *core.Env
	roster *roster.Roster
}

// NewJoinClient returns a JoinClient.
func NewJoinClient(env *core.Env, nodes *roster.Roster) *JoinClient {
	return &JoinClient{env: env, roster: nodes}
}

// JoinRequest holds the arguments of RequestAdmission.
type JoinRequest struct {
	Remote       string // HOST or HOST:PORT of a manager
	Token        identity.Token
	Self         node.Node        // this host's proposed record
	Availability string           // see JoinOptions
	Guessed      bool             // see JoinOptions
	Rejoin       *readmit.Request // set by a host that has been in this cluster before, and keeps its containers
}

// dialedManager stands for the manager's node ID in calls. A joining host knows only the manager's address.
const dialedManager node.ID = "member"

// RequestAdmission asks a manager to admit this host. The credentials are nil if the reply says KeyInUse:
// this host's key collides with a member's, and the host was not admitted.
func (c *JoinClient) RequestAdmission(ctx context.Context, request JoinRequest) (reply AdmitReply, creds *identity.Credentials, err error) {
	// The longer timeout is for a manager that stalls. The shorter one ends the retries, but lets the last attempt finish.
	ctx, cancel := c.env.Ops.WithTimeout(ctx, joinTimeout)
	defer cancel()
	retryCtx, cancelRetries := c.env.Ops.WithTimeout(ctx, core.OperationTimeout)
	defer cancelRetries()

	// Retry while the manager answers that it has no leader: other hosts' joins may have caused an election. An address
	// where nobody answers fails at once.
	isLeaderless := func(err error) bool {
		var answer *rpc.Error
		return errors.As(err, &answer) && errdefs.IsUnavailable(answer)
	}
	err = core.Retry(retryCtx, isLeaderless, func() (err error) {
		reply, err = c.sendAdmitRequest(ctx, request)
		return err
	})
	if err != nil {
		return AdmitReply{}, nil, err
	}
	if reply.KeyInUse {
		return reply, nil, nil
	}

	creds, err = c.verifyReply(request, reply)
	if err != nil {
		return AdmitReply{}, nil, err
	}
	return reply, creds, nil
}

// sendAdmitRequest makes one attempt to send this host's record, the token's secret and a certificate request.
func (c *JoinClient) sendAdmitRequest(ctx context.Context, request JoinRequest) (AdmitReply, error) {
	csr, err := c.env.Local.Key().Request()
	if err != nil {
		return AdmitReply{}, err
	}

	conn, client, err := c.dialManager(ctx, request.Remote, request.Token)
	if err != nil {
		return AdmitReply{}, err
	}
	defer client.Close()
	defer conn.Close()

	// Have the manager dial this host back, to learn whether and at which address the members can reach it.
	dialBack := reach.Join{
		Network: c.env.Config.Network,
		Token:   request.Token,
		Self:    request.Self,
		Guessed: request.Guessed,
		Conn:    conn,
		Client:  client,
	}
	self, err := dialBack.Try(ctx)
	if err != nil {
		return AdmitReply{}, err
	}

	return callAdmit.Do(ctx, client, dialedManager, admitRequest{
		Secret:       request.Token.Secret,
		CSR:          csr,
		Node:         self,
		Availability: request.Availability,
		Rejoin:       request.Rejoin,
	})
}

// verifyReply returns this host's new credentials if the reply is valid, and the CA that the token names has signed them.
func (c *JoinClient) verifyReply(request JoinRequest, reply AdmitReply) (*identity.Credentials, error) {
	if err := reply.Check(); err != nil {
		return nil, err
	}
	creds, err := reply.Credentials(c.env.Local.Key())
	if err != nil {
		return nil, err
	}
	if identity.Digest(creds.CA) != request.Token.Digest {
		return nil, fmt.Errorf("the member at %s presented one authority and signed with another: %w",
			withDefaultPort(request.Remote), errdefs.ErrPermissionDenied)
	}
	return creds, nil
}

// PreviewRejoin asks the manager at remote what would happen if this host, a former member, came back with the token.
func (c *JoinClient) PreviewRejoin(
	ctx context.Context, remote string, token identity.Token, question readmit.Question,
) (readmit.Preview, error) {
	conn, client, err := c.dialManager(ctx, remote, token)
	if err != nil {
		return readmit.Preview{}, err
	}
	defer client.Close()
	defer conn.Close()

	question.Secret = token.Secret
	question.Node = c.env.Local.Self().ID
	return readmit.CallPreviewByToken.Do(ctx, client, dialedManager, question)
}

// dialManager connects to the manager at remote, which must belong to the token's cluster. It returns the connection and a
// client that uses it. The caller closes both.
func (c *JoinClient) dialManager(ctx context.Context, remote string, token identity.Token) (net.Conn, *rpc.Client, error) {
	addr := withDefaultPort(remote)
	conn, err := transport.DialJoin(ctx, c.env.Config.Network, addr, token.Digest)
	if err != nil {
		return nil, nil, c.explainDialError(addr, err)
	}

	var connUsed atomic.Bool
	client := rpc.NewClient(func(ctx context.Context, _ node.ID) (net.Conn, error) {
		if alreadyUsed := connUsed.Swap(true); alreadyUsed {
			// On a busy host, net/http may close the first connection between two calls.
			return transport.DialJoin(ctx, c.env.Config.Network, addr, token.Digest)
		}
		return conn, nil
	}, nil)
	return conn, client, nil
}

// explainDialError turns a failure to connect to a manager into advice for the user.
func (c *JoinClient) explainDialError(addr string, err error) error {
	switch {
	case errors.Is(err, transport.ErrForeign):
		return fmt.Errorf("this token is of another cluster than the one at %s, from before its authority was replaced, "+
			"or mistyped: run `minictl cluster token` there, with `--role worker` for a worker: %w",
			addr, errdefs.ErrPermissionDenied)
	case errors.Is(err, transport.ErrWorker):
		return fmt.Errorf("the host at %s is a worker, and was not sent the token: join through a manager, "+
			"with the command that `minictl cluster token` prints there: %w", addr, errdefs.ErrFailedPrecondition)
	case errors.Is(err, transport.ErrOtherRelease):
		return fmt.Errorf("the cluster at %s runs an earlier release than this host's minictl %s: install the version that "+
			"`minictl version` shows there on this host, or run `minictl cluster upgrade` first: %w",
			addr, c.env.Config.Version, errdefs.ErrFailedPrecondition)
	default:
		_, port, _ := net.SplitHostPort(addr)
		return fmt.Errorf("no member of a cluster answers at %s: is that its --advertise-addr, "+
			"and is port %s (tcp and udp) open to %s? %w", addr, port, c.env.Local.Self().Name, err)
	}
}

// withDefaultPort adds the control port to an address that has no port.
func withDefaultPort(remote string) string {
	remote = strings.TrimSpace(remote)
	if _, _, err := net.SplitHostPort(remote); err == nil {
		return remote
	}
	return net.JoinHostPort(strings.Trim(remote, "[]"), strconv.Itoa(core.ControlPort))
}
