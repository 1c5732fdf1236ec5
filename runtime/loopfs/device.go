package loopfs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/wait"
)

const (
	loopMajor = 7
	// A loop device keeps the setting of disableDiscard for its next user. So minictl uses high device numbers, while
	// other programs get the lowest free number.
	firstDevice = 1000
	maxDevices  = 1000

	releaseTimeout      = 10 * time.Second
	releasePollInterval = 20 * time.Millisecond
)

// attach returns the file's loop device, which is released once it is neither open nor mounted.
//
// Two loop devices on one file would corrupt the file system, and an earlier device can outlive its mount point, as in
// a container's mount namespace. So each device holds a lock on the file, and an existing device is reused.
func attach(file *os.File) (*os.File, error) {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()

	for {
		err := unix.Flock(fd(file), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return attachNew(file)
		}
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, err
		}
		if device := findAttached(file); device != nil {
			return device, nil
		}
		// The earlier device is being released.
		if !wait.Sleep(ctx, releasePollInterval) {
			return nil, errors.New("another program has locked the file")
		}
	}
}

func devicePath(number int) string { return fmt.Sprint("/dev/loop", number) }

func attachNew(file *os.File) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()

	config := unix.LoopConfig{Fd: uint32(file.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	// Old kernels ignore disableDiscard, but refuse discards on a device with a key. Without a cipher, the key has no other effect.
	config.Info.Encrypt_key_size = 1

	for number := firstDevice; number < firstDevice+maxDevices; number++ {
		err := unix.IoctlSetInt(fd(control), unix.LOOP_CTL_ADD, number)
		existed := errors.Is(err, unix.EEXIST)
		if err != nil && !existed {
			return nil, err
		}
		device, err := os.OpenFile(devicePath(number), os.O_RDWR, 0)
		if err == nil {
			err = unix.IoctlLoopConfigure(fd(device), &config)
		}
		if err == nil {
			// This keeps the data out of the page cache of the file. It fails on a disk with larger sectors.
			_ = unix.IoctlSetInt(fd(device), unix.LOOP_SET_DIRECT_IO, 1)
			err = disableDiscard(number)
		}
		if err == nil {
			return device, nil
		}

		_ = device.Close()                                     // nothing was written
		isBeingAdded := existed && errors.Is(err, unix.ENOENT) // by another process
		// EBUSY means that the device has a file already, and ENXIO that it is being detached or removed.
		isTaken := isBeingAdded || errors.Is(err, unix.EBUSY) || errors.Is(err, unix.ENXIO)
		if !isTaken {
			return nil, err
		}
	}
	return nil, fmt.Errorf("all %d are in use", maxDevices)
}

// disableDiscard keeps fstrim(8), which many systems run weekly, from punching holes into the file.
func disableDiscard(number int) error {
	return os.WriteFile(fmt.Sprintf("/sys/block/loop%d/queue/discard_max_bytes", number), []byte("0"), 0)
}

func findAttached(file *os.File) *os.File {
	for number := firstDevice; number < firstDevice+maxDevices; number++ {
		device, err := os.Open(devicePath(number))
		if err != nil {
			continue
		}
		if isAttached(device, file) {
			return device
		}
		_ = device.Close() // nothing was written
	}
	return nil
}

func isAttached(device, file *os.File) bool {
	var st unix.Stat_t
	info, err := unix.IoctlLoopGetStatus64(fd(device))
	return err == nil && unix.Fstat(fd(file), &st) == nil && info.Device == st.Dev && info.Inode == st.Ino
}

// deviceOf opens the loop device that a directory is on.
func deviceOf(dir *os.File) (*os.File, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd(dir), &st); err != nil {
		return nil, err
	}
	if unix.Major(st.Dev) != loopMajor {
		return nil, ErrNotMounted
	}
	name, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", loopMajor, unix.Minor(st.Dev)))
	if err != nil {
		return nil, err
	}
	return os.Open("/dev/" + filepath.Base(name))
}
