/**
 * Server reflection (`grpc.reflection.v1` and `v1alpha`), from which generic clients such as grpcurl learn
 * the services and their messages.
 */
import { create, createFileRegistry, fromJsonString, toBinary, toJsonString } from "@bufbuild/protobuf";
import { nestedTypes } from "@bufbuild/protobuf/reflect";
import type { DescFile, MessageInitShape } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { GrpcCode } from "../../base/errors";
import {
  type ServerReflectionRequest,
  type ServerReflectionRequestSchema,
  type ServerReflectionResponse,
  ServerReflectionResponseSchema,
} from "../../proto/gen/grpc/reflection_pb";
import type { ServerStream } from "../../api/call";
import { methods } from "../../api/methods";

type Answer = NonNullable<MessageInitShape<typeof ServerReflectionResponseSchema>["messageResponse"]>;

/** Describes every service in the method table. A service with aliases is also described under each alias. */
export class ReflectionService {
  #services: readonly string[] = [];
  readonly #files = new Map<string, DescFile>();
  /** Maps the full name of a service, method, message or enum to the file that declares it. */
  readonly #symbols = new Map<string, DescFile>();

  /**
   * Builds the index of services and symbols. Runs lazily, because most members never get a reflection
   * request.
   */
  #collect(): void {
    const services = new Set<string>();
    for (const { desc, pathAliases } of methods) {
      services.add(desc.parent.typeName);
      this.#addFile(desc.parent.file);
      for (const path of pathAliases) {
        const alias = path.slice(1, path.lastIndexOf("/"));
        services.add(alias);
        this.#addFile(inPackage(desc.parent.file, alias.slice(0, alias.lastIndexOf("."))));
      }
    }
    this.#services = [...services].sort();
  }

  /** Answers the requests of a stream in order. */
  async serverReflectionInfo(
    stream: ServerStream<typeof ServerReflectionRequestSchema, typeof ServerReflectionResponseSchema>,
  ): Promise<void> {
    for await (const request of stream.requests) {
      if (!stream.send(this.answer(request))) await stream.drained();
    }
  }

  /** Answers one request. For an unknown name the response has an error, and the stream continues. */
  answer(request: ServerReflectionRequest): ServerReflectionResponse {
    if (this.#services.length === 0) this.#collect();
    return create(ServerReflectionResponseSchema, {
      validHost: request.host,
      originalRequest: request,
      messageResponse: this.#respond(request.messageRequest),
    });
  }

  #respond(question: ServerReflectionRequest["messageRequest"]): Answer {
    switch (question.case) {
      case "listServices":
        return { case: "listServicesResponse", value: { service: this.#services.map((name) => ({ name })) } };
      case "fileByFilename":
        return fileAnswer(this.#files.get(question.value), question.value);
      case "fileContainingSymbol":
        return fileAnswer(this.#symbols.get(question.value), question.value);
      case "fileContainingExtension":
        return failure(GrpcCode.notFound, `no extensions of ${question.value.containingType}`);
      case "allExtensionNumbersOfType":
        return failure(GrpcCode.notFound, `no extensions of ${question.value}`);
      default:
        return failure(GrpcCode.invalidArgument, "the request is empty");
    }
  }

  #addFile(file: DescFile): void {
    if (this.#files.has(file.proto.name)) return;
    this.#files.set(file.proto.name, file);
    for (const dependency of file.dependencies) this.#addFile(dependency);
    for (const { kind, typeName } of nestedTypes(file))
      if (kind !== "extension") this.#symbols.set(typeName, file);
    for (const service of file.services) {
      for (const method of service.methods) this.#symbols.set(`${service.typeName}.${method.name}`, file);
    }
  }
}

/** Copies a .proto file descriptor into the protobuf package `name`. The file must have no imports. */
function inPackage(file: DescFile, name: string): DescFile {
  const text = toJsonString(FileDescriptorProtoSchema, file.proto);
  const proto = fromJsonString(
    FileDescriptorProtoSchema,
    text.replaceAll(`".${file.proto.package}.`, `".${name}.`),
  );
  proto.package = name;
  proto.name = `${name.replaceAll(".", "/")}/${file.proto.name.replace(/^.*\//, "")}`;
  return createFileRegistry(proto, () => undefined).getFile(proto.name)!;
}

/** Returns the file and everything that it imports, so that the client needs no further requests. */
function fileAnswer(file: DescFile | undefined, asked: string): Answer {
  if (file === undefined) return failure(GrpcCode.notFound, `not found: ${asked}`);
  const files: DescFile[] = [];
  const collect = (one: DescFile): void => {
    if (files.includes(one)) return;
    files.push(one);
    for (const dependency of one.dependencies) collect(dependency);
  };
  collect(file);
  const fileDescriptorProto = files.map((one) => toBinary(FileDescriptorProtoSchema, one.proto));
  return { case: "fileDescriptorResponse", value: { fileDescriptorProto } };
}

function failure(errorCode: GrpcCode, errorMessage: string): Answer {
  return { case: "errorResponse", value: { errorCode, errorMessage } };
}
