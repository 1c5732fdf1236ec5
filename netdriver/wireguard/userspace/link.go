package userspace

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"
)

const tunPath = "/dev/net/tun"

// headerSize is the size of the virtio_net_hdr before each packet, which lets wireguard-go write many packets as one.
const headerSize = 10

// queueLength is how many packets the kernel keeps while the process waits for a processor. With the usual 500, one TCP stream
// loses one packet in a hundred.
const queueLength = 4000

// createTun creates a TUN link in the calling thread's namespace. It lasts as long as the file is open.
func createTun(path, name string) (*os.File, error) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("the kernel has no WireGuard, and its stand-in needs %s: %w: "+
			"run `modprobe wireguard` or `modprobe tun`; in a container, pass the device in", path, err)
	}

	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("add tun %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// link is wireguard-go's TUN device, adapted to lie in another namespace and to carry VXLAN.
type link struct {
	tun.Device
	name   string
	raw    syscall.RawConn
	inside int // a socket in the link's namespace
	events chan tun.Event

	// sending and receiving count the packets inside wireguard-go, to and from the peers. Read waits while sending is
	// full, which bounds the memory in use.
	sending, receiving backlog
}

func openLink(fd, inside int) (*link, error) {
	dev, name, err := tun.CreateUnmonitoredTUNFromFD(fd)
	if err != nil {
		return nil, err
	}

	// Read cannot segment packets or fill in checksums, so turn the offloads off. They cover only plain TCP and UDP,
	// which the link does not carry.
	if err := unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, 0); err != nil {
		return nil, fmt.Errorf("turn off the offloads of %s: %w", name, err)
	}

	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint32(queueLength)
	if err := unix.IoctlIfreq(inside, unix.SIOCSIFTXQLEN, request); err != nil {
		return nil, fmt.Errorf("set the queue length of %s: %w", name, err)
	}

	raw, err := dev.File().SyscallConn()
	return &link{Device: dev, name: name, raw: raw, inside: inside, events: make(chan tun.Event, 1)}, err
}

// Read waits for a packet, and returns a batch of the queued packets. wireguard-go's own Read returns a single packet,
// which is then encrypted, sent, received and delivered without batching.
func (l *link) Read(bufs [][]byte, sizes []int, offset int) (n int, err error) {
	l.sending.wait()

	var failed error
	err = l.raw.Read(func(fd uintptr) (done bool) {
		for ; n < len(bufs); n++ {
			// The packet must start at offset, so its header goes into the spare bytes before that.
			size, err := unix.Read(int(fd), bufs[n][offset-headerSize:])
			if errors.Is(err, unix.EAGAIN) {
				return n > 0
			}
			if err != nil {
				failed = err
				break
			}
			sizes[n] = size - headerSize
		}
		return true
	})

	l.sending.add(n)
	return n, cmp.Or(err, failed)
}

// Write delivers packets.
func (l *link) Write(bufs [][]byte, offset int) (int, error) {
	l.receiving.begin()
	defer l.receiving.end(len(bufs))
	return l.Device.Write(bufs, offset)
}

// MTU returns the link's MTU, beyond which wireguard-go must not pad a packet.
func (l *link) MTU() (int, error) {
	request, err := unix.NewIfreq(l.name)
	if err != nil {
		return 0, err
	}
	err = unix.IoctlIfreq(l.inside, unix.SIOCGIFMTU, request)
	return int(request.Uint32()), err
}

// Events reports only MTU changes, so that the UDP port and the sessions survive while the link is down.
func (l *link) Events() <-chan tun.Event { return l.events }

// checkMTU makes wireguard-go ask for the MTU again.
func (l *link) checkMTU() {
	select {
	case l.events <- tun.EventMTUUpdate:
	default:
	}
}
