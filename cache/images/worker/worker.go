// Package worker is the process that converts images for package images.
//
// Decoders in Go read the files. The encoder, libwebp translated to Go, sees only pixels. A worker has the node's user,
// so it gives up nearly all system calls before it reads a file.
package worker

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"

	"edgecdn/cache/images"
)

// Main takes jobs from standard input until that ends, and returns the exit status.
func Main() int {
	if err := takeIdlePriority(); err != nil {
		fmt.Fprint(os.Stderr, "idle priority: ", err)
		return 1
	}
	return serve()
}

// serve is Main at the priority that the process has.
func serve() int {
	err := limitResources()
	isUnfiltered := forbidSystemCalls() != nil // a kernel, container or unit may lack seccomp
	for err == nil {
		err = serveJob(os.Stdin, os.Stdout, isUnfiltered)
	}
	if err == io.EOF {
		return 0
	}
	fmt.Fprint(os.Stderr, err)
	return 1
}

func serveJob(in io.Reader, out io.Writer, isUnfiltered bool) error {
	var job images.Request
	if err := binary.Read(in, binary.NativeEndian, &job); err != nil {
		return err
	}
	source := make([]byte, job.Size)
	if _, err := io.ReadFull(in, source); err != nil {
		return err
	}
	if err := allowCPU(images.CPUMax); err != nil {
		return err
	}
	debug.SetMemoryLimit(job.Memory / 2)
	file, err := convert(job, source)
	verdict, isFinal := errors.AsType[images.Verdict](err)
	lowMemory := errors.Is(err, images.ErrLowMemory)
	if err != nil && !isFinal && !lowMemory {
		return err
	}
	debug.FreeOSMemory() // before the reply, because the next job may have a smaller budget
	reply := images.Reply{
		Verdict: verdict, LowMemory: lowMemory, Unfiltered: isUnfiltered, Size: int64(len(file)), CPU: usedCPU(),
	}
	if err := binary.Write(out, binary.NativeEndian, reply); err != nil {
		return err
	}
	_, err = out.Write(file)
	return err
}
