import { expect, test } from "bun:test";
import { create, createFileRegistry, type DescFile, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import {
  type ServerReflectionRequest,
  ServerReflectionRequestSchema,
} from "../../proto/gen/grpc/reflection_pb";
import { methods } from "../../api/methods";
import { ReflectionService } from "./reflection";

const reflection = new ReflectionService();

function ask(messageRequest: ServerReflectionRequest["messageRequest"]) {
  return reflection.answer(create(ServerReflectionRequestSchema, { messageRequest })).messageResponse;
}

function listed(): string[] {
  const answer = ask({ case: "listServices", value: "" });
  return answer.case === "listServicesResponse" ? answer.value.service.map(({ name }) => name) : [];
}

test("every service that is listed can be described, with all its methods", () => {
  const services = listed();
  expect(services).toContain("grpc.reflection.v1alpha.ServerReflection");
  const described: string[] = [];
  for (const name of services) {
    const answer = ask({ case: "fileContainingSymbol", value: name });
    if (answer.case !== "fileDescriptorResponse") throw new Error(`${name} is answered with ${answer.case}`);
    const files = answer.value.fileDescriptorProto.map((one) => fromBinary(FileDescriptorProtoSchema, one));
    const build = (path: string): DescFile => {
      const file = files.find((one) => one.name === path)!;
      return createFileRegistry(file, build).getFile(path)!;
    };
    const service = build(files[0]!.name).services.find(({ typeName }) => typeName === name);
    for (const method of service!.methods) described.push(`/${name}/${method.name}`);
  }
  expect(described.sort()).toEqual(methods.flatMap(({ path, pathAliases }) => [path, ...pathAliases]).sort());
});

test("an unknown symbol gets an error response", () => {
  const unknown = ask({ case: "fileContainingSymbol", value: "grpc.reflection.v1beta.ServerReflection" });
  expect(unknown).toMatchObject({ case: "errorResponse", value: { errorCode: 5 } });
});
