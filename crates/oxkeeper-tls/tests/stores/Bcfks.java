import java.io.FileOutputStream;
import java.nio.file.Path;
import java.security.KeyStore;
import org.bouncycastle.crypto.util.PBKDF2Config;
import org.bouncycastle.crypto.util.PBKDFConfig;
import org.bouncycastle.crypto.util.ScryptConfig;
import org.bouncycastle.jcajce.BCFKSLoadStoreParameter;
import org.bouncycastle.jcajce.BCFKSLoadStoreParameter.EncryptionAlgorithm;
import org.bouncycastle.jcajce.BCFKSLoadStoreParameter.MacAlgorithm;
import org.bouncycastle.jce.provider.BouncyCastleProvider;

/** Writes the BCFKS variants that keytool has no options for. Run by `make-bcfks`. */
public class Bcfks {
    public static void main(String[] args) throws Exception {
        PBKDFConfig sha3 = new PBKDF2Config.Builder().withIterationCount(2).withPRF(PBKDF2Config.PRF_SHA3_512).build();
        PBKDFConfig scrypt = new ScryptConfig.Builder(16, 2, 1).build();
        write("sha3-kwp", "", "", sha3, EncryptionAlgorithm.AES256_KWP, MacAlgorithm.HmacSHA3_512);
        write("scrypt-locked", "s\u00e9cret", "other", scrypt, EncryptionAlgorithm.AES256_CCM, MacAlgorithm.HmacSHA512);
    }

    static void write(String name, String password, String keyPassword, PBKDFConfig kdf, EncryptionAlgorithm cipher, MacAlgorithm mac)
        throws Exception {
        KeyStore from = KeyStore.getInstance(Path.of("member.p12").toFile(), "secret".toCharArray());
        KeyStore to = KeyStore.getInstance("BCFKS", new BouncyCastleProvider());
        to.load(null, null);
        to.setKeyEntry("member", from.getKey("member", "secret".toCharArray()), keyPassword.toCharArray(), from.getCertificateChain("member"));
        to.setCertificateEntry("issuer", from.getCertificateChain("member")[1]);
        try (FileOutputStream out = new FileOutputStream(name + ".bcfks")) {
            to.store(new BCFKSLoadStoreParameter.Builder(out, password.toCharArray())
                .withStorePBKDFConfig(kdf).withStoreEncryptionAlgorithm(cipher).withStoreMacAlgorithm(mac).build());
        }
    }
}
