// Prints Java's verdict on each chain, as a client's and as a server's.
// With any argument it adds the subjects.
// `java Verdicts.java` in this directory reproduces verdicts.txt, which tests/pki.rs compares with.
// The trust store for chains/NAME is roots/NAME, or else roots.pem.

import java.io.*;
import java.security.KeyStore;
import java.security.cert.*;
import java.util.*;
import javax.net.ssl.*;

public class Verdicts {
    static X509Certificate[] read(String file) throws Exception {
        try (var in = new FileInputStream(file)) {
            return CertificateFactory.getInstance("X.509").generateCertificates(in).toArray(new X509Certificate[0]);
        }
    }

    static X509TrustManager trustFor(String name) throws Exception {
        var store = KeyStore.getInstance("JKS");
        store.load(null, null);
        for (var root : read(new File("roots").exists() ? "roots/" + name : "roots.pem")) {
            store.setCertificateEntry("root" + store.size(), root);
        }
        var factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(store);
        return (X509TrustManager) factory.getTrustManagers()[0];
    }

    public static void main(String[] args) throws Exception {
        var out = new PrintStream(System.out, true, "UTF-8");
        for (var name : new TreeSet<>(List.of(new File("chains").list()))) {
            X509Certificate[] chain;
            X509TrustManager trust;
            try {
                chain = read("chains/" + name);
                trust = trustFor(name);
            } catch (CertificateException | RuntimeException e) {
                out.println(name + " unreadable unreadable");
                continue;
            }
            String client = "accepted", server = "accepted";
            try {
                trust.checkClientTrusted(chain, "UNKNOWN");
            } catch (CertificateException | RuntimeException e) {
                client = "refused";
            }
            try {
                trust.checkServerTrusted(chain, "UNKNOWN");
            } catch (CertificateException | RuntimeException e) {
                server = "refused";
            }
            var subject = args.length > 0 ? " " + chain[0].getSubjectX500Principal().getName() : "";
            out.println(String.join(" ", name, client, server) + subject);
        }
    }
}
