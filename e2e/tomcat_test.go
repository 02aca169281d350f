package e2e

// tomcat_test.go puts edge in front of Tomcat, which has both versions of HTTP but selects only HTTP/2 by name.

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

const (
	tomcatHome   = "/usr/share/tomcat10"
	tomcatConfig = `<Server port="-1"><Service name="Catalina">
<Connector address="127.0.0.1" port="%s" SSLEnabled="true" keepAliveTimeout="2000">
  <UpgradeProtocol className="org.apache.coyote.http2.Http2Protocol" keepAliveTimeout="2000"/>
  <SSLHostConfig><Certificate certificateFile="%s" certificateKeyFile="%s"/></SSLHostConfig>
</Connector>
<Engine name="Catalina" defaultHost="localhost"><Host name="localhost" appBase="webapps"/></Engine>
</Service></Server>`
	tomcatServlets = `<web-app>
<servlet><servlet-name>jsp</servlet-name><servlet-class>org.apache.jasper.servlet.JspServlet</servlet-class></servlet>
<servlet-mapping><servlet-name>jsp</servlet-name><url-pattern>*.jsp</url-pattern></servlet-mapping>
</web-app>`
	// orderPage prints a line for each order that it runs.
	orderPage = `<%@ page session="false" %><%
System.out.println("order " + request.getQueryString() + " " + request.getProtocol()); %>`
)

func startTomcat(t *testing.T) (_ *process, port, cert string) {
	requireProgram(t, "java")
	requireProgram(t, tomcatHome+"/bin/catalina.sh")
	dir := t.TempDir()
	port = loopbackPort(t)
	cert, key := writeSelfSigned(t, dir)
	for name, text := range map[string]string{
		"conf/server.xml": fmt.Sprintf(tomcatConfig, port, cert, key), "conf/web.xml": tomcatServlets,
		"webapps/ROOT/order.jsp": orderPage,
	} {
		noError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		writeFile(t, filepath.Join(dir, name), text)
	}
	tomcat := start(t, "java", "-XX:TieredStopAtLevel=1", "-Dcatalina.home="+tomcatHome, "-Dcatalina.base="+dir,
		"-cp", tomcatHome+"/lib/*:"+tomcatHome+"/bin/*", "org.apache.catalina.startup.Bootstrap", "start")
	eventuallyWithin(t, 5*time.Minute, "Tomcat has started", func() bool {
		return strings.Contains(tomcat.output.String(), "Server startup in")
	})
	return tomcat, port, cert
}

// keepPausing stops a process for up to 1.3 s at a time, as a garbage collector or a busy machine does.
func keepPausing(ctx context.Context, p *process) {
	random := rand.New(rand.NewPCG(1, 1))
	for ctx.Err() == nil {
		_ = p.cmd.Process.Signal(syscall.SIGSTOP)
		<-time.After(time.Duration(random.IntN(1300)) * time.Millisecond)
		_ = p.cmd.Process.Signal(syscall.SIGCONT)
		<-time.After(time.Duration(200+random.IntN(600)) * time.Millisecond)
	}
}

// Each site has an origin of its own, and so its own probe. Its orders arrive around Tomcat's idle timeout.
func TestPausedTomcatRunsEachPostOnce(t *testing.T) {
	testlevel.RequireRelease(t)
	const sites, ordersEach = 24, 22
	tomcat, port, cert := startTomcat(t)
	var origins, hosts string
	for site := range sites + 1 {
		origins += fmt.Sprintf("\n  o%d: {url: \"https://127.0.0.1:%s\", ca: %q}", site, port, cert)
		hosts += fmt.Sprintf("\n  - {names: [s%d.test], origin: o%[1]d}", site)
	}
	n, _ := startConfigured(t, `data: "{data}"
admin: {listen: "{admin}"}
server: {http: ["{http}"], https: ["{https}"], access_log: {format: "off"}}
origins:`+origins+"\nhosts:"+hosts)
	order := func(site, number int) error {
		url := fmt.Sprintf("http://%s/order.jsp?%d-%d", n.http, site, number)
		r := must(http.NewRequest("POST", url, strings.NewReader("item=1")))
		r.Host = fmt.Sprintf("s%d.test", site)
		return wantOK(http.DefaultClient.Do(r))
	}
	noError(t, order(sites, 0)) // compiles the page
	ctx, stop := context.WithCancel(t.Context())
	var pauses, visitors sync.WaitGroup
	pauses.Go(func() { keepPausing(ctx, tomcat) })
	for site := range sites {
		visitors.Go(func() {
			<-time.After(time.Duration(site) * 200 * time.Millisecond)
			for number := range ordersEach {
				if err := order(site, number); err != nil {
					t.Errorf("order %d-%d: %v", site, number, err)
				}
				<-time.After(1900*time.Millisecond + time.Duration(number)*50*time.Millisecond)
			}
		})
	}
	visitors.Wait()
	stop()
	pauses.Wait()
	ran := tomcat.output.String()
	for i := range sites * ordersEach {
		line := fmt.Sprintf("order %d-%d ", i/ordersEach, i%ordersEach)
		if strings.Count(ran, line) != 1 || !strings.Contains(ran, line+"HTTP/1.1") {
			t.Errorf("%sran %d times, want once and over HTTP/1.1", line, strings.Count(ran, line))
		}
	}
}
