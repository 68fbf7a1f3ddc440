import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;

/** Connects in the two ways that JVM servers use: with a timeout, and through a channel. */
public class Dial {
    public static void main(String[] arguments) throws Exception {
        String[] to = System.getenv("WHITEWATER_TEST_TO").split(":");
        var address = new InetSocketAddress(to[0], Integer.parseInt(to[1]));
        try (var own = new Socket()) {
            own.connect(address, 5000);
            check(own.getInputStream().read());
        }
        try (var own = SocketChannel.open(address)) {
            var letter = ByteBuffer.allocate(1);
            own.read(letter);
            check(letter.get(0));
        }
    }

    private static void check(int letter) {
        if (letter != 'p') {
            throw new AssertionError("answered by " + (char) letter);
        }
    }
}
