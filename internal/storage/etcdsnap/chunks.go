package etcdsnap

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
)

const (
	// blobBytes is the size of one stream message. For each message between 32 KiB and 1 MiB, a
	// grpc-go client clears a buffer of 1 MiB.
	blobBytes = 7 * pageBytes
	// bufferBytes is the amount that is hashed and sent at a time.
	bufferBytes = 8 * blobBytes
	// maxBuffers limits how far the hash may lag behind the chunks that were sent.
	maxBuffers = 4
)

// hasher computes a SHA-256 in its own goroutine. Without the CPU's SHA extensions, that takes
// longer than reading, encoding and sending the data.
type hasher struct {
	// A buffer that is sent to filled returns through free, empty, once it has been hashed.
	filled chan<- []byte
	free   <-chan []byte
	// sum ends the input, waits for the goroutine and returns the hash. It can be called again.
	sum func() []byte
}

func startHasher() hasher {
	filled, free := make(chan []byte, maxBuffers), make(chan []byte, maxBuffers)
	for range maxBuffers {
		free <- nil
	}
	hash := sha256.New()
	var running sync.WaitGroup
	running.Go(func() {
		for buf := range filled {
			_, _ = hash.Write(buf)
			free <- buf[:0]
		}
	})
	return hasher{filled, free, sync.OnceValue(func() []byte {
		close(filled)
		running.Wait()
		return hash.Sum(nil)
	})}
}

// chunkWriter splits its input into chunks and hashes it.
type chunkWriter struct {
	send func([]byte, int64) error
	left int64
	buf  []byte
	hash hasher
}

func (p *chunkWriter) Write(b []byte) (int, error) {
	for done := 0; done < len(b); {
		if p.buf == nil {
			p.buf = slices.Grow(<-p.hash.free, int(min(p.left, bufferBytes)))
		}
		n := min(len(b)-done, bufferBytes-len(p.buf))
		p.buf = append(p.buf, b[done:done+n]...)
		done += n
		if len(p.buf) == bufferBytes {
			if err := p.flush(); err != nil {
				return done, err
			}
		}
	}
	return len(b), nil
}

func (p *chunkWriter) flush() error {
	buf := p.buf
	if len(buf) == 0 {
		return nil
	}
	if int64(len(buf)) > p.left {
		return fmt.Errorf("%w: the snapshot is larger than expected", ErrChanged)
	}
	p.buf = nil
	p.hash.filled <- buf
	for chunk := range slices.Chunk(buf, blobBytes) {
		p.left -= int64(len(chunk))
		if err := p.send(chunk, p.left); err != nil {
			return err
		}
	}
	return nil
}
