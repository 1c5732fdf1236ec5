package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/fstimeout"
)

// A move or a restore puts volumes on a target host, where their replicas then have to start. This file checks beforehand
// that they can. A bind source is the host path of a bind mount.

// CallPrepare asks the target of a move or a restore to check a replica's requirements, and to pull its image if one is named.
var CallPrepare = rpc.Call[Requirements, PrepareResult]{
	Name: "volume-move/ready", Callers: rpc.Managers, Idempotent: true, MaxResponse: 1 << 20,
}

// Requirements are the things that a replica needs on a host, and that only the host itself can check.
type Requirements struct {
	Replica     string            `json:"replica"`
	Image       string            `json:"image"`          // empty to pull nothing
	Auth        string            `json:"auth,omitempty"` // the registry credentials, in the form in which the store has them
	Ports       []object.HostPort `json:"ports,omitempty"`
	BindSources []string          `json:"paths,omitempty"`
	// Directories are where a restore would put volumes, by their names.
	Directories map[string]string `json:"directories,omitempty"`
}

// PrepareResult is the answer to [CallPrepare]. The zero value means that the replica can start.
type PrepareResult struct {
	// PullError says why the host cannot get the image.
	PullError string `json:"noImage,omitempty"`
	// Refusal says which bind source or port is not available.
	Refusal string `json:"refusal,omitempty"`
	// LacksDirectory is set if a restore would have to create one of the Directories.
	LacksDirectory bool `json:"lacksDirectory,omitempty"`
}

// RefusalError returns the refusal as an error for the user, or nil if there is none.
func (r PrepareResult) RefusalError(replica object.Replica) error {
	if r.Refusal == "" {
		return nil
	}
	return apierror.Conflict("%s could not start there: %s", replica, r.Refusal)
}

// Requirements returns the ports and bind sources that a target host has to check for a replica, whose service must exist. The
// result names no image, so the check changes nothing on the target.
func (v *View) Requirements(replica object.Replica, targetID string) Requirements {
	service := v.Services[replica.Service]
	required := Requirements{Replica: replica.String()}

	// If the service is on the target already, as for a restore in place, its own task would make the ports look taken.
	// CheckPlacement finds the conflicts between tasks.
	isOnTarget := slices.ContainsFunc(v.Tasks, func(task *object.Task) bool {
		return task.Name == replica.Service && task.Node == targetID && !task.Ended()
	})
	if !isOnTarget {
		required.Ports = schedule.HostPorts(v.nextTask(service, replica))
	}

	for _, m := range service.Spec.TaskTemplate.ContainerSpec.Mounts {
		isCreatedOnDemand := m.BindOptions != nil && m.BindOptions.CreateMountpoint
		isTemplate := strings.Contains(m.Source, "{{")
		isSocket := strings.HasSuffix(m.Source, ".sock")
		if m.Type == mount.TypeBind && !isCreatedOnDemand && !isTemplate && !isSocket {
			required.BindSources = append(required.BindSources, m.Source)
		}
	}
	return required
}

// PrepareHandler serves [CallPrepare] on this host. fetchImage pulls an image unless the host has it.
func PrepareHandler(local *volumes.Volumes, fetchImage func(ctx context.Context, ref, auth string) error) rpc.Handler {
	return CallPrepare.Handle(func(ctx context.Context, required Requirements) (PrepareResult, error) {
		result := PrepareResult{Refusal: findUnmetRequirement(ctx, local, required)}
		checkDirectories(local, required.Directories, &result)
		if result.Refusal != "" || required.Image == "" {
			return result, nil
		}

		if err := fetchImage(ctx, required.Image, required.Auth); err != nil {
			result.PullError = apierror.Sentence(err)
		}
		return result, nil
	})
}

func checkDirectories(local *volumes.Volumes, directories map[string]string, result *PrepareResult) {
	for name, dir := range directories {
		err := local.Storage.Touch(dir, func() error {
			if _, err := os.Stat(dir); err != nil {
				return err
			}
			return local.Arrivals.CheckDirectory(name, dir)
		})
		if errors.Is(err, fs.ErrNotExist) {
			result.LacksDirectory = true
		} else if err != nil {
			result.Refusal = apierror.Sentence(err)
		}
	}
}

// CheckDestination asks a host whether it can take a volume that it lacks. The note says if the files would not be on their own disk.
func CheckDestination(ctx context.Context, peers rpc.Sender, target object.Node, storage volumebinding.Storage) (note string, err error) {
	if storage.Kind == volumebinding.Disk {
		return fmt.Sprintf("%s was on %s, and becomes a plain volume on %s.", storage.Source, storage.Device, target.Name()), nil
	}
	if storage.Kind != volumebinding.Directory {
		return "", nil
	}

	result, err := Call(ctx, peers, CallPrepare, target.ID, Requirements{Directories: map[string]string{storage.Source: storage.Device}})
	switch {
	case err != nil:
		return "", err
	case result.Refusal != "":
		return "", apierror.Conflict("%s", result.Refusal)
	case result.LacksDirectory:
		return fmt.Sprintf("%s is created on %s. If it belongs on a disk of its own, mount that first.", storage.Device, target.Name()), nil
	}
	return "", nil
}

// findUnmetRequirement describes the first bind source or port that is not available on this host, or returns "".
func findUnmetRequirement(ctx context.Context, local *volumes.Volumes, required Requirements) string {
	for _, path := range required.BindSources {
		// Touch gives up if the path's file system hangs.
		err := local.Storage.Touch(path, func() error {
			_, err := os.Stat(path)
			return err
		})
		if fstimeout.Is(err) {
			return err.Error()
		}
		if errors.Is(err, fs.ErrNotExist) {
			return "it mounts " + path + ", which does not exist there: create that first"
		}
	}

	for _, port := range required.Ports {
		err := tryListen(ctx, port)
		if errors.Is(err, syscall.EADDRNOTAVAIL) && port.HasOwnAddress() {
			return fmt.Sprintf("its port %d is on %s, which is no address of that host: change the port", port.PublishedPort, port.Addr)
		}
		if errors.Is(err, syscall.EADDRINUSE) {
			return fmt.Sprintf("its port %d is in use by a container or another program: free that, or choose another host",
				port.PublishedPort)
		}
	}
	return ""
}

// tryListen listens briefly on a port of this host. That also detects containers' ports, because the daemon holds a socket for each
// port that it publishes.
func tryListen(ctx context.Context, port object.HostPort) error {
	host := ""
	if port.Addr.IsValid() {
		host = port.Addr.String()
	}
	address := net.JoinHostPort(host, strconv.Itoa(int(port.PublishedPort)))

	var config net.ListenConfig
	var socket io.Closer
	var err error
	switch port.Protocol {
	case network.UDP:
		socket, err = config.ListenPacket(ctx, "udp", address)
	case network.TCP, "":
		socket, err = config.Listen(ctx, "tcp", address)
	default:
		return nil
	}

	if err == nil {
		_ = socket.Close()
	}
	return err
}
