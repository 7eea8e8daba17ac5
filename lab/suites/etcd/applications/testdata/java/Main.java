// A client with jetcd; see ../../doc.go. Its argument is a name in every member's certificate.
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import java.io.File;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;

public class Main {
  static final ByteSequence KEY = bytes("java");
  static Client client;
  static volatile long lease;
  static volatile boolean watching;
  static volatile String seen = "";

  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  static <T> T await(CompletableFuture<T> call) throws Exception {
    return call.get(10, SECONDS);
  }

  static void renew() {
    long id = lease;
    if (id == 0) {
      return;
    }
    client.getLeaseClient().keepAliveOnce(id).exceptionally(error -> {
      if (error.toString().contains("lease not found") && lease == id) {
        System.err.println("INCIDENT: the lease has expired");
        lease = 0;
      }
      return null;
    });
  }

  static void watch(long revision) {
    Watch.Watcher[] watcher = {null};
    watching = true;
    watcher[0] = client.getWatchClient().watch(KEY,
        WatchOption.builder().withRevision(revision).build(),
        response -> response.getEvents().forEach(e -> seen = e.getKeyValue().getValue().toString()),
        error -> {
          watching = false;
          CompletableFuture.runAsync(() -> watcher[0].close());
        });
  }

  static void job(String number) throws Exception {
    if (lease == 0) {
      lease = await(client.getLeaseClient().grant(30)).getID();
    }
    PutOption leased = PutOption.builder().withLeaseId(lease).build();
    var put = await(client.getKVClient().put(KEY, bytes(number), leased));
    ByteSequence held = await(client.getLockClient().lock(bytes("java-lock"), lease)).getKey();
    await(client.getLockClient().unlock(held));
    for (int i = 0; !seen.equals(number); i++) {
      if (i == 1000) {
        throw new IllegalStateException("the watch has not delivered the write");
      }
      if (!watching) {
        watch(put.getHeader().getRevision());
      }
      Thread.sleep(10);
    }
  }

  public static void main(String[] args) throws Exception {
    String endpoints = System.getenv("ENDPOINTS");
    String password = System.getenv("PASSWORD");
    ClientBuilder builder = Client.builder().endpoints(endpoints.split(","));
    if (!password.isEmpty()) {
      builder.user(bytes("app")).password(bytes(password));
    }
    if (endpoints.startsWith("https")) {
      builder.authority(args[0]).sslContext(tls -> tls.trustManager(new File("ca.crt"))
          .keyManager(new File("app.crt"), new File("app.key")));
    }
    client = builder.build();
    Executors.newScheduledThreadPool(1).scheduleAtFixedRate(Main::renew, 2, 2, SECONDS);
    for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
      String number = input.nextLine();
      try {
        job(number);
        System.out.println(number + " ok");
      } catch (Exception error) {
        System.out.println(number + " " + error.toString().replace('\n', ' '));
      }
    }
    System.exit(0);
  }
}
