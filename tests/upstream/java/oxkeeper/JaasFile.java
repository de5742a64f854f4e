package oxkeeper;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import org.apache.zookeeper.JaasConfiguration;

/** Some tests build their JAAS configuration in memory, while a server process needs a file. */
final class JaasFile {
    private static final String PROPERTY = "java.security.auth.login.config";

    private JaasFile() {
    }

    static void export() throws IOException {
        String section = System.getProperty("zookeeper.sasl.serverconfig");
        if (section == null || !(Configuration.getConfiguration() instanceof JaasConfiguration)) {
            return;
        }
        StringBuilder text = new StringBuilder();
        for (String name : new String[] {"Server", section}) {
            AppConfigurationEntry entry = Configuration.getConfiguration().getAppConfigurationEntry(name)[0];
            text.append(name + " { " + entry.getLoginModuleName() + " required");
            entry.getOptions().forEach((key, value) -> text.append(" " + key + "=\"" + value + "\""));
            text.append("; };\n");
        }
        System.setProperty(PROPERTY, Files.writeString(Path.of(System.getProperty("oxkeeper.logs"), "jaas.conf"), text).toString());
    }
}
